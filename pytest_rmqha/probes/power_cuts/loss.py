"""Judges the messages that a power cut lost, by how long before the cut they were published.

If a stream had published 80 messages 2 s before the cut, and its first lost message is number 83, the loss reaches back
at most 2 s: its *recovery point*. The user's ``--rmq-agreement`` file may accept a recovery point for a queue.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.verdict import RECOVERY_POINT, Outcome, Verdict
from pytest_rmqha.model.queues.plan import list_represented
from pytest_rmqha.model.queues.queue import Queue, RecoveryPoint
from pytest_rmqha.model.queues.write_back import WRITEBACK, format_recovery_point, is_write_back_accepted
from pytest_rmqha.probes.power_cuts.power_cut import PowerCut
from pytest_rmqha.probes.power_cuts.recovery_points import MIN_LOAD_TIME, find_agreed_point
from pytest_rmqha.rules.definitions.replication import UNMIRRORED_QUEUE, find_replication_rule
from pytest_rmqha.rules.definitions.streams import ACCEPT_OR_REPLACE, UNSYNCED_STREAM
from pytest_rmqha.rules.engine.remedies import REDECLARE
from pytest_rmqha.scenarios.checks import check
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.queue_loss import MAX_LOCATED, QueueLoss, name_losing_queues
from pytest_rmqha.workload.history import History, Stream

REMEDY = (
    "Use a quorum queue, which syncs before it confirms, or accept the loss under recovery_points in the "
    f"--rmq-agreement file. {REDECLARE}"
)
FIND_SETTING = "A quorum queue syncs before it confirms: look for a setting that disables that"


def check_loss(stage: Stage, cut: PowerCut, *, has_survivors: bool = False) -> Iterator[Verdict]:
    """Check that no confirmed message is lost. A loss within an agreed recovery point gets a verdict of its own.

    ``has_survivors`` says that some brokers kept their power, so that a mirror would have saved the messages.
    """
    excused_names = []
    unexcused = []
    for stream in cut.history.streams:
        if not stream.lost.count():
            continue
        point = find_agreed_point(stage, cut.targets[stream.name])
        if point and _measure_recovery_point(cut, stream) <= point.seconds:
            excused_names.append(stream.name)
            yield _excuse_loss(stage, cut, stream, point)
        else:
            unexcused.append(stream)

    history = cut.history.only(lambda name: name not in excused_names)
    unread = [cut.targets[stream.name].queue for stream in cut.history.streams if stream.unseen.count()]
    streams = [(cut.targets[stream.name], stream) for stream in history.streams]
    if unexcused:
        yield name_losing_queues(_report_loss(stage, cut, history, unexcused, has_survivors), streams)
    elif unread:
        reason = f"{format_list(unread)} could not be read to the end after the power cut"
        yield Verdict(Outcome.UNDECIDED, LOSS, reason)
    elif cut.idle:
        reason = f"{format_list(cut.idle)} confirmed nothing in the {MIN_LOAD_TIME:g} s before the cut"
        yield Verdict(Outcome.UNDECIDED, LOSS, reason)
    elif history.streams:
        yield QueueLoss(stage.stack).check(history, streams, "in the power cut")


def _measure_recovery_point(cut: PowerCut, stream: Stream) -> float:
    """Return how far back the loss reaches, rounded up to a tenth of a second, or infinity if it is unbounded."""
    if not _has_recovery_point(cut, stream):
        return math.inf
    return math.ceil(10 * measure_age(cut, stream)) / 10


def measure_age(cut: PowerCut, stream: Stream) -> float:
    """Return at most how many seconds before the cut the oldest lost message was published."""
    first_lost_number = min(stream.lost.ones())
    ages = []  # of the samples that were taken before that message was published
    for seconds_before_cut, published in cut.progress:
        if published.get(stream.name, 0) <= first_lost_number:
            ages.append(seconds_before_cut)
    return min(ages)


def _has_recovery_point(cut: PowerCut, stream: Stream) -> bool:
    """Return whether the loss is bounded: an older message survived, and so did all that followed the cut."""
    has_older_survivor = min(stream.confirmed.ones()) < min(stream.lost.ones())
    return has_older_survivor and not _has_loss_after_cut(cut, stream)


def _has_loss_after_cut(cut: PowerCut, stream: Stream) -> bool:
    last_lost_number = max(stream.lost.ones())
    return last_lost_number >= cut.published_at_cut[stream.name]


def describe_loss(cut: PowerCut, stream: Stream) -> str:
    loss = f"{cut.targets[stream.name].queue} lost {stream.lost.count()} of {stream.confirmed.count()} messages"
    if _has_loss_after_cut(cut, stream):
        return f"{loss}, including some that were published after the cut"
    age = f"{measure_age(cut, stream):.1f} s before the cut"
    if _has_recovery_point(cut, stream):
        return f"{loss}, published up to {age}"
    return f"{loss}, back to the first, published {age}: its recovery point is at least that"


def _excuse_loss(stage: Stage, cut: PowerCut, stream: Stream, point: RecoveryPoint) -> Verdict:
    """Declare the loss as expected, and return the failed verdict that the agreement then accepts as a condition."""
    queue = cut.targets[stream.name].queue
    stage.expect_loss(stream.name, reason=f"the agreement accepts a recovery point of {point.seconds:g} s for {queue}")

    reason = describe_loss(cut, stream)
    if point.seconds >= WRITEBACK:
        reason += f", assuming that Linux writes cached data within {WRITEBACK:g} s"
    return replace(
        check(RECOVERY_POINT, False, reason),
        is_safety=True,
        unit="s",
        measured=_measure_recovery_point(cut, stream),
        budget=0,
        measure=RECOVERY_POINT,
        queue=(queue.vhost, queue.name),
    )


def _report_loss(
    stage: Stage, cut: PowerCut, history: History, streams: Sequence[Stream], has_survivors: bool
) -> Verdict:
    """Return the failed verdict for the streams whose loss no agreement covers."""
    descriptions = []
    for stream in streams:
        description = describe_loss(cut, stream)
        if point := find_agreed_point(stage, cut.targets[stream.name]):
            description += f" (agreed: {point.seconds:g} s)"
        descriptions.append(description)

    loss = QueueLoss(stage.stack)
    verdict = loss.check(history, [], "in the power cut")
    reason = f"{verdict.reason}: {format_list(descriptions, separator='; ')}"

    queues = list_represented([cut.targets[stream.name] for stream in streams])
    unsynced = [] if has_survivors else _list_unsynced_streams(stage, cut, streams)
    locations = []
    for queue in queues[:MAX_LOCATED]:
        rule = find_replication_rule(queue, stage.stack.series)
        if rule == UNMIRRORED_QUEUE and not has_survivors:
            rule = ""
        if queue.type == "quorum" and not rule:  # its declaration is sound
            continue
        advice = FIND_SETTING if queue.type == "quorum" else REMEDY
        if queue in unsynced:
            rule = UNSYNCED_STREAM
            advice = ACCEPT_OR_REPLACE
        lines = loss.locate(queue, ["name"], f"its type is {queue.type}", fix=advice)
        locations += [replace(line, rule=rule) for line in lines]

    fix = FIND_SETTING if any(queue.type == "quorum" for queue in queues) else REMEDY
    if all(queue in unsynced for queue in queues):
        entries = ", ".join(format_recovery_point(queue) for queue in unsynced)
        fix = f"{ACCEPT_OR_REPLACE} To accept it, add: recovery_points: [{entries}]"
    return replace(verdict, reason=reason, locations=tuple(dict.fromkeys(locations)), fix=fix)


def _list_unsynced_streams(stage: Stage, cut: PowerCut, losing: Sequence[Stream]) -> list[Queue]:
    """Return the queues of the type "stream" whose loss a recovery point for the kernel's write-back would accept."""
    targets = []
    for stream in losing:
        target = cut.targets[stream.name]
        if target.queue.type != "stream" or _has_loss_after_cut(cut, stream):
            continue
        if not is_write_back_accepted(stage.recovery_points, target.queue):
            targets.append(target)
    return list(list_represented(targets))
