"""Consecutive graceful restarts of the only two nodes of a mirrored queue.

With manual synchronisation and unconditional promotion, the queue loses its messages unless it is synchronised between
the restarts. That loss is shown only in demonstrations. With automatic synchronisation nothing is lost.
"""

from __future__ import annotations

import contextlib
import dataclasses
from dataclasses import dataclass

from pytest_rmqha import clock
from pytest_rmqha.cluster import Node
from pytest_rmqha.errors import BudgetSpent, InvariantNotUpheld, ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.lease import Stage
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.history import History, Stream
from pytest_rmqha.workload.workload import Workload

FILLED = 500
UNSAFE = {
    "ha_mode": "nodes",
    "ha_sync_mode": "manual",
    "ha_promote_on_shutdown": "always",
    "ha_promote_on_failure": "always",
}
QUEUE = "automatic"
AUTOMATIC_SYNC_BACKLOG, MORE = 500, 200
ALWAYS = {"ha_promote_on_shutdown": "always", "ha_promote_on_failure": "always"}


@dataclass(frozen=True)
class ManualSyncRestarts:
    """Message counts of the queues "synced" and "unsynced"."""

    confirmed: dict[str, int]
    left: dict[str, int]
    unsynced: Stream | None  # None if that queue was not declared
    unsynced_replicas_before_second: int
    history_of_synced: History


@experiment(seconds=29)
def two_restarts_with_and_without_a_sync_between(stage: Stage) -> ManualSyncRestarts:
    _, first, second, *_ = stage.cluster.nodes  # spare the first node, as in experiments.partitions.cuts
    cluster = stage.cluster
    queues = ("unsynced", "synced") if stage.demonstrates else ("synced",)
    for queue in queues:
        stage.mirrored(queue, home=first, copies=2, ha_params=[first.name, second.name], **UNSAFE)
    workload = stage.workload(*queues)
    stage.expect_loss(workload.stream_of("unsynced"), reason="an unsynchronised mirror is promoted")
    workload.prepare()
    for queue in workload.queues:
        workload.publish_some(queue, FILLED)

    with stage.chaos.inject(stopped(cluster, first)):
        for queue in workload.queues:
            cluster.await_leader(queue, other_than=first, within=seconds(15))
    for queue in workload.queues:
        cluster.await_members(queue, first)
    behind = cluster.replicas(queues[0])
    cluster.any_answering().api.queue_action(cluster.vhost, "synced", "sync")
    cluster.await_synced("synced", copies=2)
    with stage.chaos.inject(stopped(cluster, second)):
        left = {queue: _count_after_failover(stage, queue, second.name) for queue in workload.queues}

    for queue in workload.queues:
        workload.consume(queue)
    history = workload.collect()
    streams = {s.queue: s for s in history.streams}
    return ManualSyncRestarts(
        {q: s.confirmed.count() for q, s in streams.items()},
        left,
        streams.get("unsynced"),
        len(behind.members - behind.in_sync),
        dataclasses.replace(history, streams=(streams["synced"],)),
    )


def _count_after_failover(stage: Stage, queue: str, stopped_node: str) -> int:
    """Return the queue's message count once it has a new leader and fresh statistics."""
    cluster = stage.cluster
    cluster.await_leader(queue, other_than=cluster.node(stopped_node), within=seconds(15))
    via = cluster.any_answering(excluded=(cluster.node(stopped_node),))
    return cluster.settled_messages(queue, via)


@dataclass(frozen=True)
class SynchronisedRestarts:
    """Observations of a queue with automatic synchronisation across both restarts."""

    history: History
    first: str
    second: str
    in_sync_without_first: frozenset[str]
    led_without_first: str
    synced_after: float  # seconds from the first node's return until it was synchronised
    led_without_second: str
    kept: int  # messages that the first node delivered while the second was stopped
    streams: tuple[Stream, ...]


@experiment(seconds=38)
def two_restarts_of_a_queue_that_synchronises_by_itself(stage: Stage) -> SynchronisedRestarts:
    first, second, third, *_ = stage.cluster.nodes
    cluster = stage.cluster
    ha, quorum = stage.replicated("ha.load", home=third), stage.quorum("quorum.load", home=third)
    stage.mirrored(QUEUE, home=first, copies=2, ha_mode="nodes", ha_params=[first.name, second.name], **ALWAYS)
    workload = stage.workload(ha, quorum)
    workload.prepare()
    workload.publish_some(QUEUE, AUTOMATIC_SYNC_BACKLOG, stream="filled")

    with workload.running():
        with stage.chaos.inject(stopped(cluster, first)):
            led_by_second = cluster.await_leader(QUEUE, other_than=first, within=seconds(15))
            without_first = cluster.replicas(QUEUE, led_by_second).in_sync
            workload.publish_some(QUEUE, MORE, stream="more")
            workload.await_progress(within=seconds(15))
        synced_after = _await_automatic_sync(stage, first, second)
        with stage.chaos.inject(stopped(cluster, second)):
            led_by_first = cluster.await_leader(QUEUE, other_than=second, within=seconds(15))
            kept = _consume_from_survivor(workload)
            workload.await_progress(within=seconds(15))

    history = workload.history
    return SynchronisedRestarts(
        history,
        first.name,
        second.name,
        without_first,
        led_by_second.name,
        synced_after,
        led_by_first.name,
        kept,
        tuple(s for s in history.streams if s.queue == QUEUE),
    )


def _await_automatic_sync(stage: Stage, *nodes: Node) -> float:
    """Return the seconds from the node's return until both replicas are synchronised."""
    wanted = frozenset(node.name for node in nodes)
    back_at = max(e.at for e in stage.events if e.kind == "fault.gone")
    await_match(
        lambda: stage.cluster.replicas(QUEUE).in_sync,
        lambda in_sync: in_sync >= wanted,
        what=f"{QUEUE} to synchronise automatically on {', '.join(map(str, nodes))}",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )
    return clock.now() - back_at


def _consume_from_survivor(workload: Workload) -> int:
    """Consume both streams and return the number of messages delivered. A shortfall is not an error here."""
    workload.consume(QUEUE)

    def delivered() -> int:
        progress = workload.progress()
        return sum(progress[stream][1] for stream in ("filled", "more"))

    with contextlib.suppress(BudgetSpent):
        await_match(
            delivered,
            lambda count: count == AUTOMATIC_SYNC_BACKLOG + MORE,
            what=f"all {AUTOMATIC_SYNC_BACKLOG + MORE} messages of {QUEUE} to be delivered by its remaining node",
            within=seconds(15),
        )
    return delivered()
