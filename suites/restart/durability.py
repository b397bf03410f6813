"""Restarts all brokers under load, and compares what remains of durable and non-durable resources.

There is a queue and an exchange of *both kinds*, each named after its kind, as in ``durable.queue``. A *parked* queue
has no consumer until after the restart, so that its surviving messages can be counted.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from pytest_rmqha.probes.events import seconds_since_heal
from pytest_rmqha.probes.queues.parked_messages import PERSISTENT, TRANSIENT
from pytest_rmqha.probes.queues.queue_states import RUNNING, await_queue_states
from pytest_rmqha.testing import (
    Cluster,
    Diagnosis,
    Fault,
    History,
    Node,
    Series,
    Stage,
    Symptom,
    Verdict,
    Workload,
    check,
    experiment,
    format_names,
    require,
    stopped_at_once,
)

DURABLE = "durable"
NON_DURABLE = "nondurable"

Objects = frozenset[str]  # the names of queues, exchanges and bindings
KEPT = frozenset({"durable.queue", "durable.exchange", "durable.exchange→durable.queue"})  # by every release series

# A stream is named after its messages and then its queue: "transient.durable" is transient messages in a durable queue.
STREAMS_THAT_MAY_BE_LOST = ("transient.durable", "persistent.nondurable")
SURVIVING_MESSAGES = {
    "persistent.durable": PERSISTENT,
    "transient.durable": 0,
    "persistent.quorum": PERSISTENT,
    "transient.quorum": TRANSIENT,  # a quorum queue writes every message to disk
}


@dataclass(frozen=True, kw_only=True)
class Durability:
    """Resources and messages before and after a restart."""

    history: History
    healthy_after: float  # seconds from the start until the cluster was healthy
    durable: frozenset[str]  # the queues that must survive
    states: dict[str, str]  # queue -> state after the restart; empty if no broker answered
    confirmed: dict[str, int]  # by stream, before the restart
    delivered: dict[str, int]  # by stream, after it
    objects_before: dict[str, Objects]  # by node
    objects_after: dict[str, Objects]
    non_durable_queue: bool  # whether non-durable, non-exclusive queues are allowed

    def require_objects(self) -> None:
        """Raise NoVerdict unless every node listed every resource before the restart."""
        exchanges = 2
        queues = 2 if self.non_durable_queue else 1
        bindings = exchanges * queues
        count = exchanges + queues + bindings
        for node, before in self.objects_before.items():
            reason = f"expected {count} objects before the fault, found {format_names(before)} on {node}"
            has_both_kinds = before > KEPT  # a proper superset
            require(len(before) == count and has_both_kinds, reason)

    def check_queues_run(self, name: str, diagnosis: Diagnosis | None = None) -> Verdict:
        """Check that every durable queue is running after the restart."""
        running = {queue for queue, state in self.states.items() if state == RUNNING}
        other_states = {queue: state or "unknown" for queue, state in self.states.items() if queue not in running}
        missing = self.durable - running
        reason = f"{len(missing)} of {len(self.durable)} durable test queues were not running after the restart"
        if other_states:
            reason += f" (states: {format_names(set(other_states.values()))})"

        # A slow machine can explain a queue that is not running yet, but not one that has disappeared.
        has_broker_answered = bool(self.states)
        has_lost_queue = has_broker_answered and not self.durable.issubset(self.states)
        return check(name, not missing, reason, diagnosis, timed=not has_lost_queue)

    def check_messages(self, name: str) -> Verdict:
        """Check that the persistent messages survived, and the transient ones only in the quorum queue."""
        delivered = {stream: self.delivered[stream] for stream in SURVIVING_MESSAGES}
        reason = f"delivered: {format_names(delivered)}; expected {format_names(SURVIVING_MESSAGES)}"
        return check(name, delivered == SURVIVING_MESSAGES, reason)


@experiment(seconds=27, faults=[stopped_at_once], symptoms=[Symptom.CLUSTER_FORMATION])
def restart_all_nodes_at_once(stage: Stage) -> Durability:
    """Stop all brokers gracefully at the same moment, and start them again."""
    first = stage.cluster.nodes[0]
    allowed = stage.series.allows_transient_queues
    workload = stage.workload_led_by(first)
    return restart_with_both_kinds(stage, workload, stopped_at_once, home=first, non_durable_queue=allowed)


def restart_with_both_kinds(
    stage: Stage,
    workload: Workload,
    make_fault: Callable[[Cluster], Fault],
    *,
    non_durable_queue: bool,
    home: Node | None = None,
    sudden: bool = False,
) -> Durability:
    """Declare and fill durable and non-durable resources, then inject and heal the fault under load.

    Set ``sudden`` if the fault leaves the brokers no time to write. The quorum queue is then written to disk first.
    """
    cluster = stage.cluster
    declare_both_kinds(cluster, home, non_durable_queue)
    parked = stage.quorum("quorum.parked", home=home)
    workload.prepare()
    _publish_both_kinds(stage, workload, parked, non_durable_queue=non_durable_queue)
    before = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
    if sudden:
        cluster.await_written(parked)

    with workload.running():
        with stage.chaos.inject(make_fault(cluster)):
            pass  # the heal starts the brokers again
        healthy_after = seconds_since_heal(stage.events)
        states = await_queue_states(cluster)
        after = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
        for queue in ("durable.queue", parked):
            workload.consume(queue)

    streams = workload.history.streams
    workload.leave_out(lambda stream: stream in STREAMS_THAT_MAY_BE_LOST)
    return Durability(
        history=workload.history,
        healthy_after=healthy_after,
        durable=frozenset({*workload.queues, "durable.queue", parked}),
        states=states,
        confirmed={stream.name: stream.confirmed.count() for stream in streams},
        delivered={stream.name: stream.delivered.count() for stream in streams},
        objects_before=before,
        objects_after=after,
        non_durable_queue=non_durable_queue,
    )


def _publish_both_kinds(stage: Stage, workload: Workload, quorum_queue: str, *, non_durable_queue: bool) -> None:
    """Leave persistent and transient messages in the queues."""
    stage.expect_loss(*STREAMS_THAT_MAY_BE_LOST, reason="they or their queue are transient")
    workload.publish_some("durable.queue", PERSISTENT, stream="persistent.durable")
    workload.publish_some("durable.queue", TRANSIENT, stream="transient.durable", persistent=False)
    if non_durable_queue:
        workload.publish_some("nondurable.queue", PERSISTENT, stream="persistent.nondurable")
    workload.publish_some(quorum_queue, PERSISTENT, stream="persistent.quorum")
    workload.publish_some(quorum_queue, TRANSIENT, stream="transient.quorum", persistent=False)


def kept_by(series: Series) -> Objects:
    """Return the resources that survive a restart: the durable ones and, with Khepri, every exchange."""
    if series.keeps_every_exchange:
        return KEPT | {"nondurable.exchange", "nondurable.exchange→durable.queue"}
    return KEPT


def declare_both_kinds(cluster: Cluster, home: Node | None = None, non_durable_queue: bool = True) -> None:
    """Declare a durable and a non-durable exchange and queue, and bind each exchange to each queue."""
    via = home or cluster.any_answering()
    queue_kinds = (DURABLE, NON_DURABLE) if non_durable_queue else (DURABLE,)
    for kind in queue_kinds:
        cluster.declare(f"{kind}.queue", home=home, durable=kind == DURABLE)
    for kind in (DURABLE, NON_DURABLE):
        body = {"type": "direct", "durable": kind == DURABLE}
        via.api.ask("PUT", f"exchanges/{cluster.vhost}/{kind}.exchange", body, timeout=15)
        for queue_kind in queue_kinds:
            via.api.put_binding(cluster.vhost, f"{kind}.exchange", f"{queue_kind}.queue", "key")


def objects_of(node: Node, vhost: str) -> Objects:
    """Return those of the resources that the node lists. A binding is written ``exchange→queue``."""
    names = [str(queue["name"]) for queue in node.api.queues(vhost)]
    names += [str(exchange["name"]) for exchange in node.api.get(f"exchanges/{vhost}")]
    for binding in node.api.get(f"bindings/{vhost}"):
        if binding["source"]:  # the default exchange has no name, and is bound to every queue
            names.append(f"{binding['source']}→{binding['destination']}")
    return frozenset(name for name in names if name.startswith((DURABLE, NON_DURABLE)))
