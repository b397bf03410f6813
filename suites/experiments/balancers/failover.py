"""Faults on the balancer that holds the VIP, and a frozen broker behind the balancers."""

from __future__ import annotations

import contextlib
import dataclasses
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from experiments.balancers.split_brain import TwoHolders, two_balancers_hold_the_vip
from experiments.partitions.isolated_backend import move_metadata_leader_from
from experiments.probes.entry_point import find_serving_balancers
from experiments.probes.polling import poll_until
from experiments.workloads.placement import load_led_by, place_publishers
from experiments.workloads.short_heartbeats import short_heartbeat_load
from pytest_rmqha import clock
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.checkers.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, NoVerdict, ToolFailed
from pytest_rmqha.expectations.problems import Symptom, blaming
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
CONFIRM_TIMEOUT = 60.0  # seconds; longer than the freeze, so a client that reconnects was disconnected by a balancer
BLACK_HOLE = 12.0  # seconds; longer than any outage that a balancer promise allows


@dataclass(frozen=True)
class Failover:
    """Observations of a VIP failover."""

    history: History
    moved_after: float  # seconds from the fault until the other balancer alone held the VIP
    interruptions: int
    events: tuple[Event, ...]
    window: tuple[float, float]
    slow_host: str = ""


@dataclass(frozen=True)
class FrozenBroker:
    """Observations of the balancers while a broker was frozen."""

    history: History
    victim: str
    down_after: dict[str, float]  # balancer -> seconds until all the broker's AMQP servers were DOWN, or infinity
    elsewhere: dict[str, frozenset[str]]  # balancer -> states of its non-AMQP servers, which may have other checks
    clients_on_victim: tuple[str, ...]
    moved: tuple[str, ...]  # clients that had reconnected MOVED_WITHIN after it was marked DOWN
    drained: tuple[str, ...]  # AMQP servers of other brokers that were marked DOWN meanwhile
    serving: tuple[str, ...] = ()  # the balancers that clients reached


@experiment(seconds=14, under_load=True)
def keepalived_is_stopped_on_the_holder(stage: Stage) -> Failover:
    return _run_failover(stage, vip_faults.keepalived_stopped, short_heartbeat_load(stage))


@experiment(seconds=8, under_load=True)
def the_holders_host_is_killed(stage: Stage) -> Failover:
    return _run_failover(stage, vip_faults.killed, _spread_load(stage))


@experiment(seconds=6, under_load=True)
def haproxy_is_killed_on_the_holder(stage: Stage) -> Failover:
    return _run_failover(stage, vip_faults.haproxy_killed, _spread_load(stage))


@experiment(seconds=19)
def the_balancers_no_longer_hear_each_other(stage: Stage) -> TwoHolders:
    return _run_split_brain(stage, vip_faults.vrrp_dropped)


@experiment(seconds=10, symptoms=[Symptom.MARKED_DOWN, Symptom.SESSIONS])
def a_broker_is_frozen(stage: Stage) -> FrozenBroker:
    keeper, *_, victim = stage.cluster.nodes
    if stage.line.metadata_needs_majority:  # freezing the metadata leader affects more than its clients
        victim = move_metadata_leader_from(keeper, stage.cluster)
    workload = load_led_by(stage, keeper)
    amqp = {balancer: amqp_servers(balancer, victim) for balancer in stage.balancers}
    # A broker that a balancer does not list cannot be drained there, which does not prevent a verdict.
    others = {
        f"{balancer}/{server}"
        for balancer in stage.balancers
        for node in stage.cluster.others(victim)
        for server in balancer.servers_of(node, node.services.amqp.port)
    }

    with workload.running():
        serving = tuple(map(str, find_serving_balancers(stage)))
        on_victim = place_publishers(victim, "ha.load", workload, stage.cluster, patience=CONFIRM_TIMEOUT)
        with stage.chaos.inject(_freeze_broker(stage, victim)):
            frozen_at = next(e.at for e in stage.events if e.kind == "fault.injected")
            down = _await_down(amqp, frozen_at)
            elsewhere = {str(b): _states(b, b.servers_of(victim) - amqp[b]) for b in stage.balancers}
            moved = _await_reconnected(stage, on_victim, frozen_at)
            downs = {e.subject for e in stage.events if e.kind == "backend" and e.data.get("state") == "DOWN"}
    return FrozenBroker(
        workload.history, str(victim), down, elsewhere, on_victim, moved, tuple(sorted(downs & others)), serving
    )


def _freeze_broker(stage: Stage, victim: Node) -> Fault:
    """Freeze a broker, and restart it if it resumes as a separate partition.

    With slow health checks it stays frozen until its peers consider it down. With Mnesia it then remains partitioned
    under any strategy (docs/known-behaviour.md). Do not query the peers during the freeze: their management API would
    block and prolong it.
    """
    fault, peers = node_faults.frozen(stage.cluster, victim), stage.cluster.others(victim)
    restarted = False

    def is_gone() -> bool:
        nonlocal restarted
        if fault.is_gone():
            return True
        if not restarted and any(seen.get("partitions") for peer in peers for seen in peer.view().values()):
            restarted = True
            stage.timeline.add("note", str(victim), "restarted because it resumed as a separate partition")
            victim.kill()
            victim.start()
        return False

    return dataclasses.replace(fault, is_gone=is_gone)


def amqp_servers(balancer: Balancer, broker: Node) -> frozenset[str]:
    """Return "backend/server" for each server on the broker's AMQP port, or on any port if there is none."""
    found = balancer.servers_of(broker, broker.services.amqp.port) or balancer.servers_of(broker)
    if not found:
        raise NoVerdict(f"{balancer} has no server at {broker.address}, so its health check cannot be observed")
    return found


def _states(balancer: Balancer, servers: frozenset[str]) -> frozenset[str]:
    states = balancer.backends()
    return frozenset(states.get(server, "gone") for server in servers)


def _await_down(servers: Mapping[Balancer, frozenset[str]], since: float) -> dict[str, float]:
    down: dict[str, float] = {}

    def ask() -> dict[str, float]:
        for balancer, own in servers.items():
            if _states(balancer, own) == {"DOWN"}:
                down.setdefault(str(balancer), clock.now() - since)
        return down

    with contextlib.suppress(BudgetSpent):
        await_match(
            ask,
            lambda seen: len(seen) == len(servers),
            what="the frozen broker to be marked DOWN on every balancer",
            within=with_grace(DOWN_WITHIN),
            every=0.1,
            ignore=(ToolFailed,),
        )
    return {str(balancer): down.get(str(balancer), math.inf) for balancer in servers}


def _await_reconnected(stage: Stage, clients: tuple[str, ...], since: float) -> tuple[str, ...]:
    def ask() -> tuple[str, ...]:
        new = (e.subject for e in stage.events if e.kind == "client" and e.text == "connected" and e.at > since)
        return tuple(sorted(set(new) & set(clients)))

    return poll_until(
        ask,
        lambda names: len(names) == len(clients),
        what=f"clients of the frozen broker ({', '.join(clients)}) to reconnect",
        within=MOVED_WITHIN,
        every=0.05,
    )


def _spread_load(stage: Stage) -> Workload:
    first, second, *_ = stage.cluster.nodes
    return stage.workload(stage.replicated("ha.load", home=first), stage.quorum("quorum.load", home=second))


def takeover_time(stage: Stage, balancer: Balancer, since: float) -> float:
    """Return when the balancer was first seen holding the VIP after ``since``, or infinity."""
    own = (e for e in stage.events if e.kind == "vip" and e.data.get("member") == str(balancer) and e.data.get("held"))
    return min((e.at for e in own if e.at > since), default=math.inf)


def await_takeover(stage: Stage, successor: Balancer) -> bool:
    """Wait until ``successor`` alone holds the VIP. Return False on a timeout."""
    with stage.timeline.waiting("the VIP to be taken over"):
        try:
            stage.vip.await_holder(successor, within=TAKEN_WITHIN)
        except InvariantNotUpheld:
            return False
    return True


def _run_failover(stage: Stage, make_fault: Callable[[Balancer, Vip], Fault], workload: Workload) -> Failover:
    holder = stage.vip.holder()
    other = stage.vip.other(holder)

    with workload.running():
        with stage.chaos.inject(make_fault(holder, stage.vip)):
            if await_takeover(stage, other):
                with blaming([Symptom.CONNECTIONS_SERVED], [other.service]):
                    workload.await_progress(within=seconds(15))
        workload.await_progress(within=seconds(15))
    return _summarise(stage, workload, holder, other)


def _run_split_brain(stage: Stage, make_fault: Callable[[Balancer, Vip], Fault]) -> TwoHolders:
    workload = short_heartbeat_load(stage)
    return two_balancers_hold_the_vip(stage, workload, lambda *at: stage.expect_two_holders(make_fault(*at)))


def _summarise(stage: Stage, workload: Workload, holder: Balancer, other: Balancer) -> Failover:
    window = (stage.started, clock.now())
    injected_at = next(e.at for e in stage.events if e.kind == "fault.injected")
    events = tuple(stage.timeline.events)
    taken = takeover_time(stage, other, injected_at)
    slow = find_slow_balancer(stage.events, stage.vip.address, holder.service, other.service)
    moves = interruptions(stretches(events, stage.vip.address, window))
    return Failover(workload.history, taken - injected_at, moves, events, window, slow)


@dataclass(frozen=True)
class BlackHole:
    """Observations of a frozen HAProxy that keepalived's check does not detect."""

    history: History
    frozen: str
    holders: frozenset[str]  # every VIP holder seen during the freeze
    process_was_there: bool  # whether the weak check still passed
    longest_wait: float


@experiment(seconds=15)
def keepalived_alone_is_killed(stage: Stage) -> TwoHolders:
    return _run_split_brain(stage, keepalived_killed)


@experiment(seconds=18)
def haproxy_freezes_on_the_holder(stage: Stage) -> Failover:
    holder = stage.vip.holder()
    other = stage.vip.other(holder)
    workload = short_heartbeat_load(stage)

    with workload.running():
        with stage.chaos.inject(haproxy_frozen(holder, stage.vip)):
            if await_takeover(stage, other):
                workload.await_progress(within=seconds(15))
        workload.await_progress(within=seconds(15))
    return _summarise(stage, workload, holder, other)


@experiment(seconds=53)
def haproxy_freezes_behind_a_check_of_the_process_table(stage: Stage) -> BlackHole:
    holder = stage.vip.holder()
    workload = short_heartbeat_load(stage)

    with workload.running():
        with stage.chaos.inject(haproxy_frozen(holder, stage.vip)):
            holders = _await_no_confirms(stage, workload)
            process_exists = _is_in_the_process_table(holder)
        workload.await_progress(within=seconds(30))
    waits = [gap.seconds for gap in workload.history.gaps if gap.kind == "publish"]
    return BlackHole(workload.history, str(holder), holders, process_exists, max(waits, default=0.0))


def _await_no_confirms(stage: Stage, workload: Workload) -> frozenset[str]:
    """Wait until no confirm has arrived for ``BLACK_HOLE`` seconds. Return the VIP holders seen meanwhile."""
    holders: set[str] = set()
    samples: list[tuple[float, int]] = []

    def ask() -> float:
        holders.update(map(str, stage.vip.holders()))
        confirmed = sum(count for count, _ in workload.progress().values())
        if not samples or samples[-1][1] != confirmed:
            samples.append((clock.now(), confirmed))
        return clock.now() - samples[-1][0]

    await_match(
        ask,
        lambda silent: silent >= BLACK_HOLE,
        what=f"{BLACK_HOLE:g} s without a confirm",
        within=seconds(3 * BLACK_HOLE),
        every=0.5,
    )
    return frozenset(holders)


def _is_in_the_process_table(holder: Balancer) -> bool:
    """Return whether an HAProxy process exists, which is all that ``killall -0`` checks."""
    return holder.containers.exec(holder.service, "killall", "-0", "haproxy").code == 0
