"""Faults of the balancer that holds the VIP, and a frozen broker behind both of them.

One program of the host that holds the VIP dies or freezes, while everything else on that host lives on.
"""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from experiments.balancers.split_brain import TwoHolders, two_balancers_hold_the_vip
from experiments.partitions.isolated_backend import metadata_led_by_another_than
from experiments.workloads.placement import someone_on
from experiments.workloads.short_heartbeats import load_with_quick_heartbeats
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults import node as node_faults
from pytest_rmqha.faults import vip as vip_faults
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.vip import haproxy_frozen, keepalived_killed
from pytest_rmqha.lease import Stage
from pytest_rmqha.timeline import Event
from pytest_rmqha.vip import Vip
from pytest_rmqha.waiting import await_match, seconds, with_grace
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

TAKEN_WITHIN = seconds(15)
DOWN_WITHIN = seconds(15)
MOVED_WITHIN = seconds(2)
PATIENT = 60.0
"""Seconds; longer than the freeze: who moves was moved by a balancer, and did not give up by itself."""


@dataclass(frozen=True)
class Failover:
    """``moved_after``: seconds from the fault until the other balancer alone held the VIP."""

    history: History
    moved_after: float
    interruptions: int
    events: tuple[Event, ...]
    window: tuple[float, float]
    slow_host: str = ""


@dataclass(frozen=True)
class Frozen:
    """balancer -> seconds from the freeze until it had every AMQP server of the broker DOWN; infinite if it had not in time.

    Servers of its other ports (management) may have a check of their own, or a weaker one: ``elsewhere`` tells their states.
    ``moved``: clients of the frozen broker that were connected elsewhere ``MOVED_WITHIN`` after that. ``drained``: AMQP servers of the
    other brokers that were marked DOWN meanwhile.
    """

    history: History
    victim: str
    down_after: dict[str, float]
    elsewhere: dict[str, frozenset[str]]
    clients_on_victim: tuple[str, ...]
    moved: tuple[str, ...]
    drained: tuple[str, ...]
    holder: str = ""


@experiment(seconds=14)
def keepalived_is_stopped_on_the_holder(stage: Stage) -> Failover:
    return _failover(stage, vip_faults.keepalived_stopped, load_with_quick_heartbeats(stage))


@experiment(seconds=8)
def the_holders_host_is_killed(stage: Stage) -> Failover:
    return _failover(stage, vip_faults.killed, _load(stage))


@experiment(seconds=6)
def haproxy_is_killed_on_the_holder(stage: Stage) -> Failover:
    return _failover(stage, vip_faults.haproxy_killed, _load(stage))


@experiment(seconds=19)
def the_balancers_no_longer_hear_each_other(stage: Stage) -> TwoHolders:
    return two_balancers_hold_the_vip(stage, load_with_quick_heartbeats(stage), vip_faults.vrrp_dropped)


@experiment(seconds=10)
def a_broker_is_frozen(stage: Stage) -> Frozen:
    keeper, *_, victim = stage.cluster.nodes
    if stage.line.metadata_needs_majority:  # its store's leader is missed by more than its clients
        victim = metadata_led_by_another_than(keeper, stage.cluster)
    workload = stage.workload(stage.replicated("ha.load", home=keeper), stage.quorum("quorum.load", home=keeper))
    amqp = {balancer: amqp_servers(balancer, victim) for balancer in stage.balancers}
    # One that a balancer does not know can't be drained there, and is no reason to judge nothing.
    others = {
        f"{balancer}/{server}"
        for balancer in stage.balancers
        for node in stage.cluster.others(victim)
        for server in balancer.servers_of(node, node.services.amqp.port)
    }

    with workload.running():
        holder = stage.vip.holder().service
        on_victim = someone_on(victim, "ha.load", workload, stage.cluster, patience=PATIENT)
        with stage.chaos.inject(_frozen(stage, victim)):
            frozen_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            down = _when_down(amqp, frozen_at)
            elsewhere = {str(b): _states(b, b.servers_of(victim) - amqp[b]) for b in stage.balancers}
            moved = _moved(stage, on_victim, frozen_at)
            downs = {e.subject for e in stage.events if e.kind == "backend" and e.data.get("state") == "DOWN"}
    return Frozen(
        workload.history, str(victim), down, elsewhere, on_victim, moved, tuple(sorted(downs & others)), holder
    )


def _frozen(stage: Stage, victim: Node) -> Fault:
    """Balancers that look away keep it frozen until its peers have given it up. On Mnesia it then goes on as a partition of its own,
    whatever the strategy (docs/known-behaviour.md), and has to be restarted.

    Nobody is asked while it is frozen: its peers' management waits for it, and it would be frozen for longer.
    """
    fault, peers = node_faults.frozen(stage.cluster, victim), stage.cluster.others(victim)
    restarted = False

    def is_gone() -> bool:
        nonlocal restarted
        if fault.is_gone():
            return True
        if not restarted and any(seen.get("partitions") for peer in peers for seen in peer.view().values()):
            restarted = True
            stage.timeline.add("note", str(victim), "restarted: it came back as a partition of its own")
            victim.kill()
            victim.start()
        return False

    return dataclasses.replace(fault, is_gone=is_gone)


def amqp_servers(balancer: Balancer, broker: Node) -> frozenset[str]:
    """ "backend/server" of the broker's AMQP port in any backend; of all its ports where none is that one."""
    found = balancer.servers_of(broker, broker.services.amqp.port) or balancer.servers_of(broker)
    if not found:
        raise NoVerdict(f"no server of {balancer} is at {broker.address}: whether it is marked DOWN can't be seen")
    return found


def _states(balancer: Balancer, servers: frozenset[str]) -> frozenset[str]:
    states = balancer.backends()
    return frozenset(states.get(server, "gone") for server in servers)


def _when_down(servers: Mapping[Balancer, frozenset[str]], since: float) -> dict[str, float]:
    down: dict[str, float] = {}

    def ask() -> dict[str, float]:
        for balancer, mine in servers.items():
            if _states(balancer, mine) == {"DOWN"}:
                down.setdefault(str(balancer), clock.now() - since)
        return down

    with contextlib.suppress(BudgetSpent):
        await_match(
            ask,
            lambda seen: len(seen) == len(servers),
            what="a frozen broker DOWN on every balancer",
            within=with_grace(DOWN_WITHIN),
            every=0.1,
            ignore=(ToolFailed,),
        )
    return {str(balancer): down.get(str(balancer), math.inf) for balancer in servers}


def _moved(stage: Stage, clients: tuple[str, ...], since: float) -> tuple[str, ...]:
    def ask() -> tuple[str, ...]:
        new = (e.subject for e in stage.events if e.kind == "client" and e.text == "connected" and e.at > since)
        return tuple(sorted(set(new) & set(clients)))

    try:
        return await_match(
            ask,
            lambda names: len(names) == len(clients),
            what=f"clients of the frozen broker ({', '.join(clients)}) connected elsewhere",
            within=MOVED_WITHIN,
            every=0.05,
        )
    except BudgetSpent:
        return ask()


def _load(stage: Stage) -> Workload:
    first, second, *_ = stage.cluster.nodes
    return stage.workload(stage.replicated("ha.load", home=first), stage.quorum("quorum.load", home=second))


def taken_over(stage: Stage, heir: Balancer) -> bool:
    """Wait until ``heir`` alone holds the VIP. How long it took is on the timeline, and never is a value, too."""
    with stage.timeline.waiting("the VIP to be taken over"):
        try:
            stage.vip.await_holder(heir, within=TAKEN_WITHIN)
        except InvariantNotUpheld:
            return False
    return True


def _failover(stage: Stage, strike: Callable[[Balancer, Vip], Fault], workload: Workload) -> Failover:
    holder = stage.vip.holder()
    other = stage.vip.other(holder)

    with workload.running():
        with stage.chaos.inject(strike(holder, stage.vip)):
            if taken_over(stage, other):
                workload.await_progress(within=seconds(15))
        workload.await_progress(within=seconds(15))
    window = (stage.started, clock.now())
    struck = next(e.at for e in stage.events if e.kind == "fault.injected")
    everything = tuple(stage.timeline.events)
    mine = (e for e in stage.events if e.kind == "vip" and e.data.get("member") == str(other))
    taken = min((e.at for e in mine if e.at > struck and e.data.get("held")), default=float("inf"))
    slow = find_slow_balancer(stage.events, stage.vip.address, holder.service, other.service)
    moves = interruptions(stretches(everything, stage.vip.address, window))
    return Failover(workload.history, taken - struck, moves, everything, window, slow)


BLACK_HOLE = 12.0  # longer than any promise about a balancer lets clients wait


@dataclass(frozen=True)
class HaproxyFrozen:
    """``moved_after``: seconds from the freeze until the other balancer alone held the VIP; ``window``: of the play."""

    history: History
    moved_after: float
    interruptions: int
    events: tuple[Event, ...]
    window: tuple[float, float]
    slow_host: str = ""


@dataclass(frozen=True)
class BlackHole:
    """``holders``: all that were seen while haproxy was frozen; ``process_was_there``: what the weak check asks for."""

    history: History
    frozen: str
    holders: frozenset[str]
    process_was_there: bool
    longest_wait: float


@experiment(seconds=15)
def keepalived_alone_is_killed(stage: Stage) -> TwoHolders:
    return two_balancers_hold_the_vip(stage, load_with_quick_heartbeats(stage), keepalived_killed)


@experiment(seconds=18)
def haproxy_freezes_on_the_holder(stage: Stage) -> HaproxyFrozen:
    holder = stage.vip.holder()
    other = stage.vip.other(holder)
    workload = load_with_quick_heartbeats(stage)

    with workload.running():
        with stage.chaos.inject(haproxy_frozen(holder, stage.vip)):
            if taken_over(stage, other):
                workload.await_progress(within=seconds(15))
        workload.await_progress(within=seconds(15))
    window = (stage.started, clock.now())
    everything = tuple(stage.timeline.events)
    slow = find_slow_balancer(stage.events, stage.vip.address, holder.service, other.service)
    moves = interruptions(stretches(everything, stage.vip.address, window))
    return HaproxyFrozen(workload.history, _taken(stage, other) - _struck(stage), moves, everything, window, slow)


@experiment(seconds=53)
def haproxy_freezes_behind_a_check_of_the_process_table(stage: Stage) -> BlackHole:
    holder = stage.vip.holder()
    workload = load_with_quick_heartbeats(stage)

    with workload.running():
        with stage.chaos.inject(haproxy_frozen(holder, stage.vip)):
            holders = _await_nobody_served(stage, workload)
            there = _is_in_the_process_table(holder)
        workload.await_progress(within=seconds(30))
    waits = [gap.seconds for gap in workload.history.gaps if gap.kind == "publish"]
    return BlackHole(workload.history, str(holder), holders, there, max(waits, default=0.0))


def _await_nobody_served(stage: Stage, workload: Workload) -> frozenset[str]:
    """Look until no confirm has come for ``BLACK_HOLE`` seconds; everybody who held the VIP meanwhile."""
    holders: set[str] = set()
    looked: list[tuple[float, int]] = []

    def ask() -> float:
        holders.update(map(str, stage.vip.holders()))
        confirmed = sum(count for count, _ in workload.progress().values())
        if not looked or looked[-1][1] != confirmed:
            looked.append((clock.now(), confirmed))
        return clock.now() - looked[-1][0]

    await_match(
        ask,
        lambda silent: silent >= BLACK_HOLE,
        what=f"{BLACK_HOLE:g} s without a confirm",
        within=seconds(3 * BLACK_HOLE),
        every=0.5,
    )
    return frozenset(holders)


def _is_in_the_process_table(holder: Balancer) -> bool:
    """What ``killall -0`` asks: does the process exist, whatever it does?"""
    return holder.containers.exec(holder.service, "killall", "-0", "haproxy").code == 0


def _struck(stage: Stage) -> float:
    return next(e.at for e in stage.events if e.kind == "fault.injected")


def _taken(stage: Stage, balancer: Balancer) -> float:
    """When this balancer was first seen holding the VIP after the fault; infinite if never."""
    mine = (e for e in stage.events if e.kind == "vip" and e.data.get("member") == str(balancer) and e.data.get("held"))
    return min((e.at for e in mine if e.at > _struck(stage)), default=float("inf"))
