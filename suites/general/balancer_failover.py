"""Fails over each balancer: the VIP holder's host is killed and restarted, then HAProxy is frozen on each holder.

These faults are silent, because a clean shutdown would hide slow timers and checks that only test for a process.
Among three balancers, the VIP only moves between the two with the highest priority. It is *handed over* to the third
by stopping keepalived on the others. Each further VIP that carries AMQP makes the same round, with clients of its own.
Heartbeats are short, so that the broker soon requeues the messages of abandoned consumer connections.

*Preemption* is a restarted balancer taking the VIP back, which interrupts clients a second time.
The keepalived configuration determines only how long to wait and to watch, never the limits. Delays in user scripts
are not detected, and a preemption that is due later than ``LONGEST_WATCH`` is not observed.

``preempt_delay`` fails, because it postpones the second outage without preventing it.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace

from pytest_rmqha.probes.ports.amqp_ports import AmqpPort, probe_port
from pytest_rmqha.probes.ports.logins import KEPT_OUT, is_kept_out
from pytest_rmqha.probes.vip.holder_changes import HolderChanges, watch_return
from pytest_rmqha.probes.vip.takeover import await_fail_back, read_preemption_window
from pytest_rmqha.probes.vip.turns import Takeover, TakeoverCause, name_turn, observe_takeover, read_obstacle
from pytest_rmqha.probes.vip.vip_members import find_amqp_port, is_preempted, list_members, list_unwatched_vips
from pytest_rmqha.probes.vip.worst_moment import inject_after_sign_of_life
from pytest_rmqha.testing import (
    KNOWN_RISK,
    NOT_TESTED,
    PROBER,
    Balancer,
    BudgetSpent,
    Fault,
    History,
    Note,
    NoVerdict,
    Stage,
    Symptom,
    ToolFailed,
    Vip,
    Workload,
    balancer_host_killed,
    clock,
    experiment,
    haproxy_frozen,
    keepalived_stopped,
    makes_progress,
    matches_in_time,
    require_testable,
    seconds,
    watch_for,
)

BETWEEN_FAULTS = 6.0  # seconds; connection failures less than 5 s apart would count as one outage


@dataclass(frozen=True)
class Takeovers:
    """All takeovers, and the effect of the first balancer's return."""

    histories: tuple[History, ...]  # one for each VIP that had clients
    notes: tuple[Note, ...]  # on what could not be tried, and on known risks
    turns: tuple[Takeover, ...]
    after_return: HolderChanges
    watched: float  # seconds that the VIP was watched after the return
    untried: tuple[str, ...] = ()  # the subjects of the takeovers that an earlier failure has prevented


@experiment(
    seconds=29,
    faults=[balancer_host_killed, haproxy_frozen, keepalived_stopped],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.RETURN, Symptom.TAKE_OVER],
    under_load=True,
)
def fail_over_each_balancer(stage: Stage) -> Takeovers:
    """Kill the VIP's holder under load and watch its return, then freeze HAProxy on each holder in turn."""
    if stage.services.amqp_at_vip is None:  # then only the management API shows that a new holder serves
        require_testable(not is_kept_out(stage), KEPT_OUT)
    main = VipRound(stage, stage.vip, _start_workload(stage))
    first = stage.vip.holder()
    main.kill_host(first)
    after_return, watched = watch_return(stage, main.turns[0], read_preemption_window(stage))

    rounds = [main]
    notes = list_unwatched_vips(stage)
    try:
        _kill_holders_of_other_vips(stage, main, first)
        main.try_each_balancer()
        main.workload.collect()
        for vip in stage.other_vips:
            port = find_amqp_port(stage, vip)
            if obstacle := _explain_untried_vip(stage, port):
                notes.append(Note(NOT_TESTED, f"a failure of HAProxy behind a VIP that {obstacle}", (vip.address,)))
                continue
            untried = "the clients of a further VIP while a balancer's host is killed and returns"
            notes.append(Note(NOT_TESTED, untried, (vip.address,)))
            further = VipRound(stage, vip, _start_workload(stage, port))
            rounds.append(further)
            further.try_each_balancer()
            further.workload.collect()
    except (BudgetSpent, NoVerdict):
        # A failed takeover can leave the stack unfit for the remaining ones. It is the result to report.
        if not any(vip_round.has_failed for vip_round in rounds):
            raise
        notes.append(Note(NOT_TESTED, "the remaining takeovers of the VIPs, because an earlier one had failed"))

    turns: list[Takeover] = []
    prevented: list[str] = []
    for vip_round in rounds:
        turns += vip_round.turns
        notes += vip_round.notes
        prevented += vip_round.list_prevented()
    return Takeovers(
        histories=stage.histories,
        notes=tuple(notes),
        turns=tuple(turns),
        after_return=after_return,
        watched=watched,
        untried=tuple(prevented),
    )


def _kill_holders_of_other_vips(stage: Stage, main: VipRound, already_killed: Balancer) -> None:
    """Kill each further host that holds another VIP, because that must leave a dead host whatever it carries."""
    for balancer in stage.balancers:
        if balancer != already_killed and any(vip.held_by(balancer) for vip in stage.other_vips):
            main.kill_host(balancer)


def _explain_untried_vip(stage: Stage, port: AmqpPort | None) -> str:
    """Return why a further VIP with this AMQP port gets no clients, or "" if it must serve them."""
    if port is None:
        return "is meant for another service"
    if port.may_refuse and not probe_port(stage, stage.workload(), port, seconds(10)):
        return "has access rules, and did not serve the test client"
    return ""


def _start_workload(stage: Stage, port: AmqpPort | None = None) -> Workload:
    """Start clients at this port of a further VIP, or else at the entry point."""
    name = f"quorum.turns.{port.host}" if port else "quorum.turns"
    queue = stage.quorum(name, home=stage.cluster.nodes[0])
    if any(balancer.shares_host for balancer in stage.balancers):  # a replica dies with its balancer
        stage.cluster.await_written(queue)
    workload = stage.workload(queue).shorten_heartbeats()
    if port:
        workload.access = replace(workload.access, host=port.host, port=port.endpoint.port, tls=port.endpoint.tls)
    workload.prepare()
    workload.consume(queue)
    workload.publish(queue, rate=workload.rate, window=500)
    workload.probe(PROBER, every=0.5, timeout=5)
    workload.await_progress(within=seconds(20))
    return workload


@dataclass
class VipRound:
    """Moves one VIP from balancer to balancer under the ``workload`` of its clients, and records each takeover."""

    stage: Stage
    vip: Vip
    workload: Workload
    turns: list[Takeover] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    _next_fault_at: float = 0.0

    def kill_host(self, balancer: Balancer) -> None:
        """Kill the balancer's host. Every VIP that it holds must move."""
        self._await_calm()
        held = [vip for vip in (self.vip, *self.stage.other_vips) if vip.held_by(balancer)]
        self._fail_over(balancer_host_killed(balancer, self.vip), TakeoverCause.HOST_KILLED, balancer, held)

    def try_each_balancer(self) -> None:
        """Let each balancer hold the VIP, and freeze its HAProxy then, because each has its own check script."""
        members = list_members(self.stage, self.vip)
        outsiders = [balancer for balancer in self.vip.balancers if balancer not in members]
        self._note_untried(outsiders, "it does not declare that VIP")

        untried = list(members)
        while untried and self._can_move_vip:
            self._await_calm()
            holder = self.vip.holder()
            balancer = holder if holder in untried else untried[0]
            untried.remove(balancer)
            if balancer == holder or self._make_holder(balancer, holder):
                self._freeze(balancer)
        self._note_untried(untried, "an earlier takeover had failed")

    def list_prevented(self) -> list[str]:
        """Return the subjects of the freezes that a failed round has not got to."""
        if not self.has_failed:
            return []
        frozen = {turn.failed for turn in self._own_turns if turn.how is TakeoverCause.HAPROXY_FROZEN}
        remaining = [balancer for balancer in list_members(self.stage, self.vip) if str(balancer) not in frozen]
        return [name_turn(self.vip.address, TakeoverCause.HAPROXY_FROZEN, balancer) for balancer in remaining]

    @property
    def has_failed(self) -> bool:
        return not all(turn.has_worked for turn in self.turns)

    @property
    def _can_move_vip(self) -> bool:
        """Whether VRRP itself works. A check that misses a frozen HAProxy says nothing about the next balancer's."""
        return all(turn.has_worked for turn in self._own_turns if turn.how is not TakeoverCause.HAPROXY_FROZEN)

    @property
    def _own_turns(self) -> list[Takeover]:
        return [turn for turn in self.turns if turn.address == self.vip.address]

    def _freeze(self, holder: Balancer) -> None:
        """Freeze HAProxy. The VIP may never return to this balancer, so only its log shows a lasting failure."""
        earlier_obstacle = read_obstacle(self.stage, self.vip, holder)
        freeze = haproxy_frozen(holder, self.vip)
        self._fail_over(freeze, TakeoverCause.HAPROXY_FROZEN, holder, [self.vip])

        obstacle = read_obstacle(self.stage, self.vip, holder)
        if obstacle and obstacle != earlier_obstacle:
            text = f"keepalived was not ready for {self.vip.address} again after HAProxy had recovered: “{obstacle}”"
            self.notes.append(Note(KNOWN_RISK, text, (str(holder),)))

    def _make_holder(self, standby: Balancer, holder: Balancer) -> bool:
        """Hand the VIP over to a standby. Return whether it still holds the VIP once its peers are back."""
        has_served = any(str(standby) in turn.successors for turn in self._own_turns)
        is_futile = has_served and is_preempted(self.stage, self.vip, standby)
        if not is_futile:
            self._hand_over(standby, holder)
            if not self.turns[-1].has_worked:
                return False
            self._await_calm()
        if self.vip.holder() != standby:
            self._note_untried([standby], "a peer takes the VIP back from it")
            return False
        return True

    def _hand_over(self, standby: Balancer, holder: Balancer) -> None:
        """Stop keepalived on all other balancers. The holder comes last, so that the VIP moves only once."""
        with ExitStack() as faults:
            for rival in list_members(self.stage, self.vip):
                if rival not in (standby, holder):
                    faults.enter_context(self.stage.chaos.inject(keepalived_stopped(rival, self.vip)))
            stop = keepalived_stopped(holder, self.vip)
            self._fail_over(stop, TakeoverCause.HANDED_OVER, holder, [self.vip])

    def _fail_over(self, fault: Fault, how: TakeoverCause, failed: Balancer, vips: Sequence[Vip]) -> None:
        """Keep the fault on ``failed`` until others hold these VIPs and serve the clients, or the time is up."""
        with inject_after_sign_of_life(self.stage, fault, failed, self.vip):
            with self.stage.timeline.waiting("the VIP to be taken over"):
                takeovers = [observe_takeover(self.stage, vip, how, failed) for vip in vips]
            self._next_fault_at = clock.now() + BETWEEN_FAULTS
            for takeover in takeovers:
                if takeover.taken_after is None and self._was_restarted(failed, how):
                    text = "the VIP's move after a freeze of HAProxy, which something on the host restarted first"
                    self.notes.append(Note(NOT_TESTED, text, (str(failed),)))
                    continue
                if takeover.address == self.vip.address and takeover.taken_after is not None:
                    takeover = replace(takeover, served=self._is_served())
                self.turns.append(takeover)

    def _was_restarted(self, balancer: Balancer, how: TakeoverCause) -> bool:
        """Return whether a new HAProxy has replaced the frozen one, and serves. The history has the clients' wait."""
        if how is not TakeoverCause.HAPROXY_FROZEN or balancer.has_stopped("haproxy"):
            return False
        return balancer.runs("haproxy") and self._is_served()

    def _is_served(self) -> bool:
        """Return whether clients make progress or, if AMQP is not behind the VIP, the management API answers."""
        if self.vip == self.stage.vip and self.stage.services.amqp_at_vip is None:
            what = "the management API to answer through the VIP"
            return matches_in_time(
                self.stage.name_through_the_vip, bool, what=what, within=seconds(10), ignore=(ToolFailed, KeyError)
            )
        return makes_progress(self.workload, seconds(10))

    def _await_calm(self) -> None:
        """Wait for a preemption that is due, and keep the next outage apart from the last."""
        if await_fail_back(self.stage, self.vip):
            self._next_fault_at = clock.now() + BETWEEN_FAULTS
        remaining = self._next_fault_at - clock.now()
        if remaining > 0:
            watch_for(remaining, "the clients to settle after the last failover")

    def _note_untried(self, balancers: Sequence[Balancer], why: str) -> None:
        if balancers:
            text = f"a failure of HAProxy while the balancer holds {self.vip.address}, because {why}"
            self.notes.append(Note(NOT_TESTED, text, tuple(map(str, balancers))))
