"""Fill the user's bounded queues beyond their length limit, and read the brokers' warnings about queue settings."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from experiments.workloads.queue_load import QueueLoad
from experiments.workloads.user_queues import load_access, read_inventory, restore_deleted, user_queues
from pytest_rmqha.checkers.ignored_settings import IgnoredSetting, find_ignored_settings, shows_warnings
from pytest_rmqha.checkers.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.experiment import experiment
from pytest_rmqha.lease import Stage
from pytest_rmqha.queues.overflow import LENGTH_LIMITS, Fill, drops_by_definition, is_bounded, plan_fills
from pytest_rmqha.queues.plan import Target, limits_in_reach, make_plan
from pytest_rmqha.queues.queue import describe
from pytest_rmqha.workload.history import Stream


@dataclass(frozen=True)
class FullQueues:
    """``bounded`` holds every queue with a length limit, and ``filled`` the messages of those that were filled."""

    bounded: tuple[Target, ...]
    filled: tuple[tuple[Target, Stream], ...]
    warnings: tuple[IgnoredSetting, ...]
    notes: tuple[Note, ...]


@experiment(seconds=2)
def fill_bounded_queues(stage: Stage) -> FullQueues:
    with user_queues(stage) as found:
        plan = make_plan(read_inventory(stage, found.queues), stage.lossy_queues)
        # One at a time, because a queue may dead-letter to another bounded one.
        filled = [(fill, _overfill(stage, fill)) for fill in plan_fills(plan)]
    bounded = tuple(filter(is_bounded, plan.targets))
    engine = stage.stack.engine
    logs = {str(node): engine.logs(node.service, since=engine.clock.to_utc(0)) for node in stage.cluster.nodes}
    names = {(queue.vhost, queue.name) for queue in found.queues}
    warnings = [one for one in find_ignored_settings("\n".join(logs.values())) if (one.vhost, one.queue) in names]
    notes = (*_list_coverage(bounded, filled), *_list_warnings(warnings, logs))
    return FullQueues(bounded, tuple((fill.target, stream) for fill, stream in filled), tuple(warnings), notes)


def _overfill(stage: Stage, fill: Fill) -> Stream:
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


def _list_coverage(bounded: Sequence[Target], filled: Sequence[tuple[Fill, Stream]]) -> Iterator[Note]:
    reached = [fill for fill, stream in filled if (stream.nacked | stream.lost | stream.late).count()]
    covered = {target.queue for fill in reached for target in fill.kind}
    yield from (Note(TESTED, "filled to its length limit", (str(fill.target.queue),)) for fill in reached)
    for queue in (target.queue for target in bounded if target.queue not in covered):
        if not {*LENGTH_LIMITS} & {*limits_in_reach(queue)}:
            yield Note(NOT_TESTED, "what happens at its length limit, which the workload does not reach", (str(queue),))


def _list_warnings(warnings: Sequence[IgnoredSetting], logs: Mapping[str, str]) -> Iterator[Note]:
    for one in warnings:
        yield Note(KNOWN_RISK, f"a broker warns: {one.text}", (describe("queue", one.vhost, one.queue),))
    if silent := tuple(broker for broker, log in logs.items() if not shows_warnings(log)):
        yield Note(NOT_TESTED, "warnings about queue settings, because the console log may not include them", silent)
