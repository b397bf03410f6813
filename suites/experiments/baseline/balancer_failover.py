"""Fails over each balancer: the VIP holder's host is killed and restarted, then HAProxy is frozen on each holder.

All faults are silent, because a clean shutdown would hide slow timers and checks that only test for a process.
Heartbeats are short, so that the broker soon requeues the messages of abandoned consumer connections.

*Preemption* is a restarted balancer taking the VIP back, which interrupts clients a second time.
The keepalived configuration determines only how long to watch for preemption, never the limits. Delays in user scripts
are not detected, and a preemption that is due later than ``LONGEST_WATCH`` is not observed.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple, cast

from experiments.events import find_last_injection, list_events
from experiments.waits import makes_progress
from pytest_rmqha.checkers.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.config.keepalived.parser import read
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.testing import (
    Balancer,
    BudgetSpent,
    EventKind,
    Fault,
    History,
    InvariantNotUpheld,
    NoVerdict,
    Stage,
    Symptom,
    ToolFailed,
    Vip,
    Workload,
    await_match,
    clock,
    experiment,
    matches_in_time,
    seconds,
)
from pytest_rmqha.workload.history import PROBER

TAKEN_WITHIN = seconds(10)
BETWEEN_FAULTS = 6.0  # seconds; connection failures less than 5 s apart would count as one outage
SHORTEST_WATCH = 12.0  # seconds for three 2 s advertisements, the skew time and a script's first results
LONGEST_WATCH = 90.0
# Seconds added to the time that keepalived's timers need for an election.
SLACK = 5.0
ADVERTISEMENTS = 4  # three missed advertisements, and the skew time, which is less than one more

# Matches "advert_int 0.5" and "interval 2", but not "garp_interval 2".
TIMER = re.compile(r"(?<![\w-])(vrrp_startup_delay|preempt_delay|advert_int|interval|rise)\s+(\d+(?:\.\d+)?)(?![\w.])")
TIMER_DEFAULTS = {"advert_int": 1.0, "interval": 1.0, "rise": 1.0}
# Matches both of keepalived's forms: "# text" and "! text".
COMMENT = re.compile(r"(?:^|\s)[#!].*")


class TakeoverCause(StrEnum):
    """The fault that makes a balancer lose the VIP."""

    HOST_KILLED = "host killed"
    HAPROXY_FROZEN = "haproxy frozen"


@dataclass(frozen=True)
class Takeover:
    """One VIP takeover."""

    failed: str
    how: TakeoverCause
    successor: str
    taken_after: float | None  # seconds until the successor alone held the VIP; None on a timeout
    served: bool  # whether clients were then served
    others: Mapping[str, float | None] = field(default_factory=dict)  # taken_after for the host's other VIPs
    slow_host: str = ""  # the balancer that contributed more to the delay


class HolderChanges(NamedTuple):
    """How often the VIP changed its holder between a takeover and the end of the watch for preemption."""

    interruptions: int = 0
    why_unknown: str | None = None  # set if they could not be counted


@dataclass(frozen=True)
class Takeovers:
    """All takeovers, and the effect of the first balancer's return."""

    history: History
    turns: tuple[Takeover, ...]
    after_return: HolderChanges
    watched: float  # seconds that the VIP was watched after the return


@experiment(
    seconds=29,
    faults=[vip_faults.host_killed, vip_faults.haproxy_frozen],
    symptoms=[Symptom.CONNECTIONS_SERVED, Symptom.RETURN, Symptom.TAKE_OVER],
    under_load=True,
)
def fail_over_each_balancer(stage: Stage) -> Takeovers:
    """Kill the VIP's holder under load and watch its return, then freeze HAProxy on each holder in turn."""
    vip = stage.vip
    watched = _read_preemption_window(stage)
    _await_pending_preemption(stage, watched)
    workload = _start_workload(stage)

    first = vip.holder()
    successor = vip.other(first)
    kill = vip_faults.killed(first, vip)
    turns = [_run_takeover(stage, workload, kill, TakeoverCause.HOST_KILLED, first, successor)]
    after_return = _watch_return(stage, turns[0], watched)

    # With VIPs on both hosts, killing the successor moves the other addresses.
    if any(other.holder() == successor for other in stage.other_vips):
        kill = vip_faults.killed(successor, vip)
        turns.append(_run_takeover(stage, workload, kill, TakeoverCause.HOST_KILLED, successor, first))
        _await_end_of_watch(stage, clock.now(), BETWEEN_FAULTS)

    for _ in stage.balancers:  # each has its own check script
        holder = vip.holder()
        frozen = vip_faults.haproxy_frozen(holder, vip)
        turns.append(_run_takeover(stage, workload, frozen, TakeoverCause.HAPROXY_FROZEN, holder, vip.other(holder)))

    return Takeovers(
        history=workload.collect(),
        turns=tuple(turns),
        after_return=after_return,
        watched=watched,
    )


def _start_workload(stage: Stage) -> Workload:
    queue = stage.quorum("quorum.turns", home=stage.cluster.nodes[0])
    workload = stage.workload(queue).shorten_heartbeats()
    workload.prepare()
    workload.consume(queue)
    workload.publish(queue, rate=workload.rate, window=500)
    workload.probe(PROBER, every=0.5, timeout=5)
    workload.await_progress(within=seconds(20))
    return workload


def _run_takeover(
    stage: Stage, workload: Workload, fault: Fault, how: TakeoverCause, failed: Balancer, successor: Balancer
) -> Takeover:
    """Keep the fault on ``failed`` until ``successor`` holds its VIPs and serves clients, or the time is up."""
    # A check on HAProxy need not move a VIP that another program serves.
    moving = [other for other in stage.other_vips if how == TakeoverCause.HOST_KILLED and other.held_by(failed)]
    with stage.chaos.inject(fault):
        began = find_last_injection(stage.events).at
        with stage.timeline.waiting("the VIP to be taken over"):
            taken = _await_takeover(stage.vip, successor, began)
            others = {other.address: _await_takeover(other, successor, began) for other in moving}
        served = taken is not None and _is_served(stage, workload)
    slow_host = find_slow_balancer(stage.events, stage.vip.address, str(failed), str(successor))
    return Takeover(
        failed=str(failed),
        how=how,
        successor=str(successor),
        taken_after=taken,
        served=served,
        others=others,
        slow_host=slow_host,
    )


def _await_takeover(vip: Vip, successor: Balancer, since: float) -> float | None:
    """Return the seconds from ``since`` until the successor alone holds the VIP, or None on a timeout."""
    try:
        vip.await_holder(successor, within=TAKEN_WITHIN)
    except InvariantNotUpheld:
        return None
    return clock.now() - since


def _is_served(stage: Stage, workload: Workload) -> bool:
    """Return whether clients make progress or, if AMQP is not behind the VIP, whether the management API answers."""
    if stage.services.amqp_at_vip is None:
        what = "the management API to answer through the VIP"
        return matches_in_time(
            stage.name_through_the_vip, bool, what=what, within=seconds(10), ignore=(ToolFailed, KeyError)
        )
    return makes_progress(workload, seconds(10))


def _await_pending_preemption(stage: Stage, within: float) -> None:
    """Wait until a balancer that started recently can no longer preempt, which would distort the measurement."""
    if within > LONGEST_WATCH:
        return
    services = {balancer.service for balancer in stage.balancers}
    events = stage.timeline.events
    # The balancers start when the stack is built or rebuilt, and when a fault on them ends.
    start_times = [event.at for event in list_events(events, EventKind.NOTE) if event.subject == "stack"]
    if not start_times:
        start_times.append(events[0].at)
    for event in list_events(events, EventKind.FAULT_GONE):
        targets = cast("Iterable[str]", event.data["targets"])
        if services.intersection(targets):
            start_times.append(event.at)
    _await_end_of_watch(stage, max(start_times), within)


def _watch_return(stage: Stage, takeover: Takeover, duration: float) -> HolderChanges:
    """Watch the VIP for ``duration`` seconds after the failed balancer has returned."""
    if takeover.taken_after is None:
        reason = "the VIP was not taken over, so the balancer's return could not interrupt clients"
        return HolderChanges(why_unknown=reason)
    if duration > LONGEST_WATCH:
        reason = f"keepalived may preempt up to {duration:g} s after a restart; the watch ends at {LONGEST_WATCH:g} s"
        return HolderChanges(why_unknown=reason)

    _await_end_of_watch(stage, clock.now(), duration)
    return _count_holder_changes(stage, takeover.successor)


def _count_holder_changes(stage: Stage, successor: str) -> HolderChanges:
    """Count the changes on the timeline since the successor became the only holder after the latest fault."""
    address = stage.vip.address
    injected_at = find_last_injection(stage.events).at
    periods = stretches(stage.timeline.events, address, (injected_at, clock.now()))  # each has constant holders
    sole_holders = [period.sole for period in periods]

    if successor in sole_holders:
        is_final_holder_unknown = periods[-1].sole is None and periods[-1].unknown
        if not is_final_holder_unknown:
            takeover_index = sole_holders.index(successor)
            return HolderChanges(interruptions(periods[takeover_index:]))

    history = "; ".join(period.describe(injected_at) for period in periods)
    return HolderChanges(why_unknown=f"the holder of {address} after the restart is unknown: {history}")


def _await_end_of_watch(stage: Stage, since: float, watched: float) -> None:
    """Wait until ``watched`` seconds have passed since ``since``."""
    until = since + seconds(watched).seconds
    what = "a possible preemption by the restarted balancer"
    try:
        with stage.timeline.waiting(what):
            await_match(clock.now, lambda at: at >= until, what=what, within=seconds(watched), every=0.5)
    except BudgetSpent:
        raise NoVerdict("the wait for a possible preemption timed out") from None


def _read_preemption_window(stage: Stage) -> float:
    """Return the preemption window over all balancers' configurations, with includes and ``@host`` lines."""
    lines = []
    for balancer in stage.balancers:
        configuration = read(stage.stack.config_files[balancer.service])
        lines += [line.text for line in configuration.lines]
    return preemption_window(lines)


def preemption_window(lines: Iterable[str]) -> float:
    """Return the seconds after a restart within which preemption begins, using the longest value of each timer."""
    timers = dict(TIMER_DEFAULTS)
    for line in lines:
        for key, value in TIMER.findall(COMMENT.sub("", line)):
            timers[key] = max(float(value), timers.get(key, 0.0))
    delays = timers.get("vrrp_startup_delay", 0.0) + timers.get("preempt_delay", 0.0)
    election = ADVERTISEMENTS * timers["advert_int"] + timers["interval"] * timers["rise"] + SLACK
    return delays + max(election, SHORTEST_WATCH)
