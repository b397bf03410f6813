"""What survives a restart: durable and non-durable queues, exchanges and bindings, and persistent and transient messages."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from limits import check
from oracle import require

from experiments.restart.whole_cluster import PERSISTENT, TRANSIENT, seconds_since_heal
from pytest_rmqha.checkers.observed import format_names, observed
from pytest_rmqha.checkers.verdict import Verdict
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.cluster import stopped_at_once
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.lease import Stage
from pytest_rmqha.location import Diagnosis
from pytest_rmqha.outside import BrokerApi
from pytest_rmqha.waiting import matches_in_time, seconds
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

DURABLE, NON_DURABLE = "durable", "nondurable"
KEPT = frozenset({"durable.queue", "durable.exchange", "durable.exchange→durable.queue"})
MAY_BE_LOST = ("transient.durable", "persistent.nondurable")
SURVIVING = {
    "persistent.durable": PERSISTENT,
    "transient.durable": 0,
    "persistent.quorum": PERSISTENT,
    "transient.quorum": TRANSIENT,
}
"""Messages by stream that a restart keeps. Those of the non-durable queue disappear with it."""

Objects = frozenset[str]


@dataclass(frozen=True, kw_only=True)
class Durability:
    """Resources and messages before and after a restart."""

    history: History
    healthy_after: float  # seconds from the start until the cluster was healthy
    durable: frozenset[str]  # the queues that must survive
    states: dict[str, str]  # queue -> state after the restart, or "" if it reported none
    confirmed: dict[str, int]  # by stream, before the restart
    delivered: dict[str, int]  # by stream, after it
    objects_before: dict[str, Objects]  # by node
    objects_after: dict[str, Objects]
    non_durable_queue: bool  # whether non-durable, non-exclusive queues are allowed

    def require_objects(self) -> None:
        """Raise NoVerdict unless every node listed every resource before the restart."""
        count = 8 if self.non_durable_queue else 5
        for node, before in self.objects_before.items():
            reason = f"expected {count} objects before the fault, found {format_names(before)} on {node}"
            require(len(before) == count and before > KEPT, reason)

    def check_queues_run(self, name: str, diagnosis: Diagnosis | None = None) -> Verdict:
        states = {queue: state or "unknown" for queue, state in self.states.items() if state != "running"}
        missing = self.durable - (self.states.keys() - states.keys())
        reason = f"every durable queue must be running; not running: {format_names(missing)}"
        reason += f" (states: {format_names(states)})" if states else ""
        all_exist = not self.states or self.durable <= set(self.states)  # there are no states if no broker answered
        return check(name, not missing, reason, diagnosis, timed=all_exist)

    def check_messages(self, name: str) -> Verdict:
        """Check that the persistent messages survived, and the transient ones only in the quorum queue."""
        left = {stream: self.delivered[stream] for stream in SURVIVING}
        return observed(name, left == SURVIVING, f"delivered: {format_names(left)}; expected {format_names(SURVIVING)}")


@experiment(seconds=27, symptoms=[Symptom.FORMED])
def restart_all_nodes_at_once(stage: Stage) -> Durability:
    first, allowed = stage.cluster.nodes[0], stage.line.allows_transient_queues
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

    Set ``sudden`` if the fault leaves the brokers no time to write. A graceful stop flushes Ra's file.
    """
    cluster = stage.cluster
    declare_both_kinds(cluster, home, non_durable_queue)
    parked = stage.quorum("quorum.parked", home=home)
    workload.prepare()
    stage.expect_loss(*MAY_BE_LOST, reason="they or their queue are transient")
    workload.publish_some("durable.queue", PERSISTENT, stream="persistent.durable")
    workload.publish_some("durable.queue", TRANSIENT, stream="transient.durable", persistent=False)
    if non_durable_queue:
        workload.publish_some("nondurable.queue", PERSISTENT, stream="persistent.nondurable")
    workload.publish_some(parked, PERSISTENT, stream="persistent.quorum")
    workload.publish_some(parked, TRANSIENT, stream="transient.quorum", persistent=False)
    before = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
    if sudden:
        cluster.await_written(parked)

    with workload.running():
        with stage.chaos.inject(make_fault(cluster)):
            pass
        healthy_after = seconds_since_heal(stage.events)
        states = await_queue_states(cluster)
        after = {str(node): objects_of(node, cluster.vhost) for node in cluster.nodes}
        for queue in ("durable.queue", parked):
            workload.consume(queue)
    streams = workload.history.streams
    workload.leave_out(lambda stream: stream in MAY_BE_LOST)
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


def kept_by(line: Line) -> Objects:
    """Return the resources that survive a restart: the durable ones and, with Khepri, every exchange."""
    return KEPT | {"nondurable.exchange", "nondurable.exchange→durable.queue"} if line.keeps_every_exchange else KEPT


def declare_both_kinds(cluster: Cluster, home: Node | None = None, non_durable_queue: bool = True) -> None:
    """Declare a durable and a non-durable exchange and queue, and bind each exchange to each queue."""
    via = home or cluster.any_answering()
    queues = (DURABLE, NON_DURABLE) if non_durable_queue else (DURABLE,)
    for kind in queues:
        cluster.declare(f"{kind}.queue", home=home, durable=kind == DURABLE)
    for kind in (DURABLE, NON_DURABLE):
        body = {"type": "direct", "durable": kind == DURABLE}
        via.api.ask("PUT", f"exchanges/{cluster.vhost}/{kind}.exchange", body, timeout=15)
        for queue in queues:
            via.api.put_binding(cluster.vhost, f"{kind}.exchange", f"{queue}.queue", "key")


def objects_of(node: Node, vhost: str) -> Objects:
    """Return those of the resources that the node lists. A binding is written ``exchange→queue``."""
    queues = [str(q["name"]) for q in node.api.queues(vhost)]
    exchanges = [str(e["name"]) for e in node.api.get(f"exchanges/{vhost}")]
    bindings = [f"{b['source']}→{b['destination']}" for b in node.api.get(f"bindings/{vhost}") if b["source"]]
    return frozenset(name for name in (*queues, *exchanges, *bindings) if name.startswith((DURABLE, NON_DURABLE)))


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

    matches_in_time(
        poll,
        lambda seen: set(seen.values()) == {"running"},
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
