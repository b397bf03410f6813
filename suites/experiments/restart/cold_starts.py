"""Unordered cluster restarts: all brokers stopped and started at once, or all killed and one started alone.

For B12, durable and non-durable resources with persistent and transient messages exist alongside the load.
"""

from __future__ import annotations

import contextlib
import dataclasses
from dataclasses import dataclass

from experiments.probes.stored_state import await_written
from experiments.restart.durability import Objects, declare_both_kinds, objects_of
from experiments.restart.start_alone import PeerWait, watch_waiting
from experiments.workloads.placement import load_led_by
from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import killed_whole, start_in_order, stopped_at_once
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History

PERSISTENT, TRANSIENT = 100, 40
MAY_BE_LOST = ("transient.durable", "persistent.nondurable")


@dataclass(frozen=True)
class ColdStart:
    """Observations of a simultaneous restart of all brokers."""

    history: History
    healthy_after: float  # seconds from the start until the cluster was healthy
    durable: frozenset[str]  # the queues that must survive
    states: dict[str, str]  # queue -> state after the restart, or "" if it reported none
    arrived: dict[str, tuple[int, int]]  # stream -> (confirmed before, delivered after)
    objects_before: dict[str, Objects]  # by node
    objects_after: dict[str, Objects]
    non_durable_queue: bool = True  # whether non-durable, non-exclusive queues are allowed


@dataclass(frozen=True)
class OneAlone:
    """Observations of a broker that was started before its peers after a power failure."""

    history: History
    peer_wait: PeerWait
    healthy_after: float


@experiment(seconds=27, symptoms=[Symptom.FORMED])
def everything_stops_and_starts_at_once(stage: Stage) -> ColdStart:
    cluster = stage.cluster
    first, allows_non_durable = cluster.nodes[0], stage.line.allows_transient_queues
    workload = load_led_by(stage, first)
    declare_both_kinds(cluster, first, non_durable_queue=allows_non_durable)
    parked = stage.quorum("quorum.parked", home=first)
    workload.prepare()
    stage.expect_loss(*MAY_BE_LOST, reason="they or their queue are transient")
    workload.publish_some("durable.queue", PERSISTENT, stream="persistent.durable")
    workload.publish_some("durable.queue", TRANSIENT, stream="transient.durable", persistent=False)
    if allows_non_durable:
        workload.publish_some("nondurable.queue", PERSISTENT, stream="persistent.nondurable")
    workload.publish_some(parked, PERSISTENT, stream="persistent.quorum")
    workload.publish_some(parked, TRANSIENT, stream="transient.quorum", persistent=False)
    before = _objects_by_node(cluster)

    with workload.running():
        with stage.chaos.inject(stopped_at_once(cluster)):
            pass
        healthy_after = seconds_since_heal(stage)
        states = await_queue_states(cluster)
        after = _objects_by_node(cluster)
        for queue in ("durable.queue", parked):
            workload.consume(queue)
    arrived = {s.name: (s.confirmed.count(), s.delivered.count()) for s in workload.history.streams}
    workload.leave_out(lambda stream: stream in MAY_BE_LOST)
    durable = frozenset({*workload.queues, "durable.queue", parked})
    return ColdStart(workload.history, healthy_after, durable, states, arrived, before, after, allows_non_durable)


@experiment(seconds=27, symptoms=[Symptom.FORMED])
def everything_is_killed_and_one_starts_alone(stage: Stage) -> OneAlone:
    first, *others = stage.cluster.nodes
    workload = load_led_by(stage, others[0])

    with workload.running():
        await_written(stage.cluster, "quorum.load")
        with stage.chaos.inject(_cut_power(stage.cluster, first)):
            started = clock.now()
            start_in_order((first,))
            wait = watch_waiting(first, started, stage.line)
        healthy_after = seconds_since_heal(stage)
    return OneAlone(workload.history, wait, healthy_after)


def _cut_power(cluster: Cluster, first: Node) -> Fault:
    """Kill every broker. One is killed before the others, so it cannot start without them."""

    def inject() -> None:
        first.kill()
        cluster.at_once(Node.kill, cluster.others(first))

    return dataclasses.replace(killed_whole(cluster), title=f"every broker killed, {first} first", inject=inject)


def _objects_by_node(cluster: Cluster) -> dict[str, Objects]:
    return {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}


def await_queue_states(cluster: Cluster) -> dict[str, str]:
    """Return the state of each queue once all are running, or after 30 s. The result is empty if no broker answered.

    A queue that answers a client counts as running even if the API lags. A leaderless quorum queue reports no state and
    maps to "" (docs/known-behaviour.md).
    """
    states: dict[str, str] = {}

    def poll() -> dict[str, str]:
        nonlocal states
        api = cluster.any_answering().api
        reported = {str(q["name"]): str(q.get("state") or "") for q in api.queues(cluster.vhost)}
        states = {name: state or _probe_state(api, cluster.vhost, name) for name, state in reported.items()}
        return states

    with contextlib.suppress(BudgetSpent):
        await_match(
            poll,
            lambda seen: bool(seen) and set(seen.values()) == {"running"},
            what="every queue to be running",
            within=seconds(30),
            ignore=(ToolFailed, KeyError),
        )
    return states


def _probe_state(api: BrokerApi, vhost: str, queue: str) -> str:
    """Return "running" if the queue answers, and "" otherwise."""
    try:
        api.counts(vhost, queue)
    except (ToolFailed, KeyError):
        return ""
    return "running"


def seconds_since_heal(stage: Stage) -> float:
    healed = [e for e in stage.events if e.kind == "fault.healed"]
    return clock.now() - max(e.at + float(str(e.data.get("took", 0))) for e in healed)
