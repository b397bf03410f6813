"""Fills the user's bounded queues beyond their length limit.

The shortest queue of each kind is filled without a consumer, and is then drained with its dead-letter queues. The kill
of the queues' leader exceeds the lowest limits, so those are not tried here. A shovel's source is not filled.

A queue with a limit of 3,000 to 20,000 messages gets 500 more than that. One that drops its oldest messages fails if
the agreement's load would fill it during a failover.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.overflow import LENGTH_LIMITS, Fill, drops_by_definition, list_bounded, plan_fills
from pytest_rmqha.model.queues.plan import Target, limits_in_reach
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import (
    is_judged,
    load_access,
    plan_load,
    restore_deleted,
    user_queues,
)
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.testing.run import Run
from pytest_rmqha.workload.history import Stream


@dataclass(frozen=True, kw_only=True)
class FullQueues:
    """The queues that have a length limit, and what became of the messages that were published beyond it."""

    judged: Sequence[Queue]  # all that must keep their messages, with or without a limit
    bounded: Sequence[Target]
    filled: Sequence[tuple[Fill, Stream]]
    consumed: Collection[Queue]
    stated_load: Load | None  # that of the agreement, for which the limits must leave room


def fill_bounded_queues(run: Run, stage: Stage) -> FullQueues:
    """Fill one bounded queue of each kind."""
    with user_queues(stage) as declared:
        plan = plan_load(stage, declared.queues)
        # One at a time, because a queue may dead-letter to another bounded one.
        filled = [(fill, overfill(stage, fill)) for fill in plan_fills(plan)]
    return FullQueues(
        judged=[queue for queue in declared.queues if is_judged(stage, queue)],
        bounded=list_bounded(plan, stage.lossy_queues),
        filled=filled,
        consumed=plan.inventory.consumed,
        stated_load=run.agreement.load,
    )


def overfill(stage: Stage, fill: Fill) -> Stream:
    """Publish beyond the queue's length limit, then drain it. Return what became of the messages."""
    is_dropping = drops_by_definition(fill.target)
    role = "dropping" if is_dropping else "backlog"
    if is_dropping:
        stage.expect_loss("dropping.*", reason=f"{fill.target.queue} is defined to drop messages when it is full")

    restore_deleted(stage)
    restart_expiry_timers(stage, fill.target)

    with load_access(stage, fill.target.affected_queues):
        load = QueueLoad(stage, [fill.target])
        load.overfill(fill.target, role, fill.count, fill.size)
        load.collect()
    (stream,) = load.workload.history.streams
    load.workload.leave_out(lambda _: is_dropping)  # or the report would count them as lost messages
    return stream


def restart_expiry_timers(stage: Stage, target: Target) -> None:
    """Use each affected queue that expires when it is unused, so that it is not deleted while it is filled."""
    for queue in target.affected_queues:
        if queue.setting("expires"):
            with suppress(ToolFailed):
                stage.cluster.any_answering().api.counts(queue.vhost, queue.name)


def list_fill_coverage(
    bounded: Sequence[Target], filled: Sequence[tuple[Fill, Stream]], consumed: Collection[Queue]
) -> Iterator[Note]:
    """Yield notes on which queues were filled to their length limit, and on those whose limit no scenario reaches."""
    covered_queues = set()  # a queue that overflowed covers every queue of its kind
    for fill, stream in filled:
        overflow = stream.nacked | stream.lost | stream.late
        if overflow.count():
            covered_queues |= {target.queue for target in fill.kind}
            yield Note(TESTED, "filled to its length limit", (str(fill.target.queue),))

    for target in bounded:
        queue = target.queue
        has_low_limit = any(limit in LENGTH_LIMITS for limit in limits_in_reach(queue))
        is_filled_by_failover = has_low_limit and queue not in consumed
        if queue not in covered_queues and not is_filled_by_failover:
            yield Note(NOT_TESTED, "what happens at its length limit, which the workload does not reach", (str(queue),))
