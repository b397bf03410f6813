"""Clients: dead-lettering during a partition."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence

from pytest_rmqha.testing import (
    KNOWN_RISK,
    Cluster,
    EventKind,
    HarnessError,
    Node,
    Note,
    Stage,
    Workload,
    isolated,
    matches_in_time,
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    require,
    scenario,
    seconds,
    verify,
)

SOURCE = "quorum.source"
TARGET = "quorum.dead"
ARGUMENTS = {
    "x_queue_type": "quorum",
    "x_message_ttl": 300,
    "x_dead_letter_exchange": "",
    "x_dead_letter_routing_key": TARGET,
    "x_dead_letter_strategy": "at-least-once",
    "x_overflow": "reject-publish",  # otherwise the strategy silently falls back to at-most-once
}
RETRY = "dead_letter_worker_publisher_confirm_timeout"
"""The setting for how long an unconfirmed dead letter waits until it is sent again (rabbit_fifo_dlx_worker.erl)."""
DEFAULT_RETRY_MS = 180_000
SHORT_RETRY_MS = 5000
DELAYED = (
    "dead letters stopped arriving while the broker that had led both queues was isolated. "
    "The manual's known behaviour has one cause of this"
)


@scenario(
    "K7",
    title="at-least-once dead-lettering loses no messages during a partition",
    situation="dead-lettering queue's leader isolated",
    traits=["cuts_network"],
    profile="weekly",
    requires=["majority", "links", "quorum", "safe_dead_lettering"],
    seconds=22,
    faults=[isolated],
)
def test_at_least_once_dead_lettering_loses_nothing_in_a_partition(rmq_stage, rmq_note):
    """Messages expire from one quorum queue into another, while the broker that leads both is isolated.

    The source has no consumer, so a message reaches the consumer only by expiring. The clients connect directly to a
    broker in the majority, because the balancers' reaction to a partition has its own scenarios.
    """
    cluster = rmq_stage.cluster
    keeper, *_, victim = cluster.nodes
    for node in cluster.nodes:
        _shorten_retry(rmq_stage, node)
    rmq_stage.quorum(TARGET, home=victim)
    cluster.declare(SOURCE, home=victim, x_quorum_initial_group_size=len(cluster.nodes), **ARGUMENTS)
    cluster.await_synced(SOURCE, copies=len(cluster.nodes))

    def holds(queues: Sequence[str]) -> bool:
        return _may_retain_messages(cluster) or cluster.holds_messages(queues)

    workload = rmq_stage.workload(TARGET, host=keeper.address, holds=holds)
    workload.prepare()
    workload.consume(TARGET)
    workload.publish(TARGET, routing_key=SOURCE, rate=workload.rate)
    workload.await_progress(within=seconds(20))

    with rmq_stage.chaos.inject(isolated(cluster, rmq_stage.links, victim)):
        for queue in (SOURCE, TARGET):
            cluster.await_leader(queue, other_than=victim, within=seconds(15))
        workload.await_progress(within=seconds(30), deliveries=False)
        # The promise allows dead letters to wait in the source, as long as they arrive in the end.
        if not _receives_dead_letters(workload):
            require(_retains_most(cluster, workload), f"deliveries stopped, but the messages do not wait in {SOURCE}")
            rmq_note(Note(KNOWN_RISK, DELAYED, (SOURCE,)))
    workload.await_progress(within=seconds(30))
    streams = workload.collect().streams

    has_missing_messages = any(stream.lost.count() for stream in streams)
    if has_missing_messages and not _becomes_empty(cluster):
        rmq_stage.timeline.add(
            EventKind.NOTE, SOURCE, "still holds messages, so those that are missing may not be lost"
        )
        workload.mark_unread([TARGET])
    # A dead letter that is sent again is new to its target, so unflagged duplicates and reordering are allowed.
    verify(workload.history, nothing_confirmed_is_lost, nothing_comes_from_nowhere)


def _shorten_retry(stage: Stage, node: Node) -> None:
    """Retry after 5 s until the scenario ends. A worker reads the setting when it starts."""
    before = int(node.evaluate(f"application:get_env(rabbit, {RETRY}, {DEFAULT_RETRY_MS})."))

    def restore() -> None:
        with contextlib.suppress(HarnessError):  # a broker that is down reads its own value at the next boot
            node.evaluate(f"application:set_env(rabbit, {RETRY}, {before}).")

    stage.clean_up.callback(restore)
    node.evaluate(f"application:set_env(rabbit, {RETRY}, {SHORT_RETRY_MS}).")


def _receives_dead_letters(workload: Workload) -> bool:
    """Return whether more messages arrive than were confirmed until now, which earlier dead letters cannot explain."""
    confirmed, _delivered = _count_messages(workload)

    def count_deliveries() -> int:
        _confirmed, delivered = _count_messages(workload)
        return delivered

    what = "new dead letters"
    return matches_in_time(count_deliveries, lambda delivered: delivered > confirmed, what=what, within=seconds(30))


def _retains_most(cluster: Cluster, workload: Workload) -> bool:
    """Return whether most undelivered messages are in the source. Its statistics lag, so they do not show all."""
    confirmed, delivered = _count_messages(workload)
    retained = cluster.replicas(SOURCE).messages or 0
    return confirmed > delivered and retained > (confirmed - delivered) / 2


def _count_messages(workload: Workload) -> tuple[int, int]:
    """Return the numbers of confirmed and of delivered messages."""
    return workload.progress()[workload.stream_of(TARGET)]


def _becomes_empty(cluster: Cluster) -> bool:
    """Wait for the source to be empty, because its statistics lag."""
    what = f"{SOURCE} to be empty"
    return matches_in_time(lambda: not _may_retain_messages(cluster), bool, what=what, within=seconds(15))


def _may_retain_messages(cluster: Cluster) -> bool:
    """Return whether the source may have messages. Its total includes dead letters that await their confirm."""
    try:
        return cluster.replicas(SOURCE).messages != 0
    except HarnessError:
        return True
