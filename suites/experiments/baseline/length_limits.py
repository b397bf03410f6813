"""Fill the user's bounded queues beyond their length limit, and read the brokers' warnings about queue settings."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from experiments.workloads.queue_load import QueueLoad
from experiments.workloads.user_queues import load_access, restore_deleted
from pytest_rmqha.checkers.ignored_settings import IgnoredSetting, find_ignored_settings, shows_warnings
from pytest_rmqha.checkers.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.lease import Stage
from pytest_rmqha.node import Node
from pytest_rmqha.queues.overflow import LENGTH_LIMITS, Fill, drops_by_definition
from pytest_rmqha.queues.plan import Target, limits_in_reach
from pytest_rmqha.queues.queue import Queue, describe
from pytest_rmqha.workload.history import Stream


def overfill(stage: Stage, fill: Fill) -> Stream:
    """Publish beyond the queue's length limit, then drain it. Return what became of the messages."""
    role = "dropping" if drops_by_definition(fill.target) else "backlog"
    if role == "dropping":
        stage.expect_loss("dropping.*", reason=f"{fill.target.queue} is defined to drop messages when it is full")
    restore_deleted(stage)
    for queue in (queue for queue in fill.target.affected_queues if queue.setting("expires")):
        with contextlib.suppress(ToolFailed):
            stage.cluster.any_answering().api.counts(queue.vhost, queue.name)  # restarts the timer
    with load_access(stage, fill.target.affected_queues):
        load = QueueLoad(stage, [fill.target])
        load.overfill(fill.target, role, fill.count, fill.size)
        load.collect()
    (stream,) = load.workload.history.streams
    load.workload.leave_out(lambda _: role == "dropping")  # or the report would count them as lost messages
    return stream


def list_fill_coverage(bounded: Sequence[Target], filled: Sequence[tuple[Fill, Stream]]) -> Iterator[Note]:
    reached = [fill for fill, stream in filled if (stream.nacked | stream.lost | stream.late).count()]
    covered = {target.queue for fill in reached for target in fill.kind}
    yield from (Note(TESTED, "filled to its length limit", (str(fill.target.queue),)) for fill in reached)
    for queue in (target.queue for target in bounded if target.queue not in covered):
        if not {*LENGTH_LIMITS} & {*limits_in_reach(queue)}:
            yield Note(NOT_TESTED, "what happens at its length limit, which the workload does not reach", (str(queue),))


def read_warnings(nodes: Sequence[Node], queues: Sequence[Queue]) -> tuple[list[IgnoredSetting], list[Note]]:
    """Return the brokers' warnings that they ignore a setting of these queues, and the notes on them."""
    logs = {str(node): node.read_whole_log() for node in nodes}
    names = {(queue.vhost, queue.name) for queue in queues}
    warnings = [one for one in find_ignored_settings("\n".join(logs.values())) if (one.vhost, one.queue) in names]
    notes = [Note(KNOWN_RISK, f"a broker warns: {w.text}", (describe("queue", w.vhost, w.queue),)) for w in warnings]
    if silent := tuple(broker for broker, log in logs.items() if not shows_warnings(log)):
        text = "warnings about queue settings, because the console log may not include them"
        notes.append(Note(NOT_TESTED, text, silent))
    return warnings, notes
