"""A power cut under load, and the check of what it cost: the lost messages, and how long before the cut they were published.

No consumer runs before the cut, because a message that was delivered at once would hide that it never reached a disk.
"""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace

from experiments.restart.whole_cluster import seconds_since_heal
from experiments.workloads.queue_load import QueueLoad
from experiments.workloads.queue_loss import QueueLoss
from experiments.workloads.user_queues import load_access
from pytest_rmqha.checkers.delivery import LOSS, RECOVERY_POINT
from pytest_rmqha.queues.plan import MAX_BACKLOG, Target
from pytest_rmqha.queues.queue import RecoveryPoint, find_recovery_point
from pytest_rmqha.queues.size import extend_for_queues
from pytest_rmqha.testing import (
    Budget,
    Fault,
    History,
    NoVerdict,
    Outcome,
    Stage,
    Stream,
    Verdict,
    check,
    clock,
    format_list,
    matches_in_time,
    poll_until,
    seconds,
    watch_for,
    with_grace,
)

Counters = Mapping[str, Mapping[str, int]]
LEAD = 2.0
WRITEBACK = 35.0
"""Seconds within which Linux writes cached data by default: ``dirty_expire_centisecs`` and one more interval."""
FREEZE = 0.5
"""Seconds between the request to freeze a broker and its last confirm."""
MOST = MAX_BACKLOG - 10
SERVED_WITHIN = seconds(30)
REMEDY = (
    "Use a quorum queue, which syncs before it confirms, or accept the loss under recovery_points in the "
    "--rmq-agreement file"
)


@dataclass(frozen=True, kw_only=True)
class PowerCut:
    """Observations of a power cut."""

    history: History
    targets: Mapping[str, Target]  # by the name of the stream of messages
    attempts: Sequence[tuple[float, Mapping[str, int]]]  # seconds before the cut, and each stream's messages by then
    attempted: Mapping[str, int]  # each stream's messages at the cut
    idle: Sequence[str] = ()  # the queues that confirmed nothing just before it
    has_spent_load: bool = False  # a publisher had no message left with which to show that it is served
    problems: Sequence[str] = ()  # why the stack did not become healthy
    healthy_after: float
    is_served: bool

    def measure_age(self, stream: Stream) -> float:
        """Return at most how many seconds before the cut the oldest lost message was published."""
        oldest = next(stream.lost.ones())
        return min(before for before, counts in self.attempts if counts.get(stream.name, 0) <= oldest)

    def has_recovery_point(self, stream: Stream) -> bool:
        """Return whether the loss has both ends: an older message survived, and so did all that followed the cut."""
        lost = [*stream.lost.ones()]
        return next(stream.confirmed.ones()) < lost[0] and lost[-1] < self.attempted[stream.name]

    def describe_loss(self, stream: Stream) -> str:
        loss = f"{self.targets[stream.name].queue} lost {stream.lost.count()} of {stream.confirmed.count()} messages"
        if max(stream.lost.ones()) >= self.attempted[stream.name]:
            return f"{loss}, including some that were published after the cut"
        age = f"{self.measure_age(stream):.1f} s before the cut"
        if self.has_recovery_point(stream):
            return f"{loss}, published up to {age}"
        return f"{loss}, back to the first, published {age}: its recovery point is at least that"


def cut_power_under_load(
    stage: Stage, fault: Fault, targets: Sequence[Target], healthy_within: Budget = seconds(60)
) -> PowerCut:
    """Publish to the queues, cut the power, boot the hosts, and read the queues back."""
    with load_access(stage, {queue for target in targets for queue in target.affected_queues}):
        _write_declarations(stage, targets)
        load = QueueLoad(stage, targets)
        began, streams = clock.now(), load.publish_steadily(MOST)
        with contextlib.ExitStack() as outage:
            with _sampling(load) as samples:
                if not _is_served(load):
                    raise NoVerdict("the power was not cut, because not every publisher was served beforehand")
                await_exposure(stage, targets)
                outage.enter_context(stage.chaos.inject(fault))
            cut_at = max(event.at for event in stage.events if event.kind == "fault.injected")
            if has_survivors := any(node.service not in fault.targets for node in stage.cluster.nodes):
                _is_served(load)  # so that new leaders confirm messages that the returning broker must catch up with
        what = "a healthy stack after its boot"
        within = extend_for_queues(with_grace(healthy_within), stage.stack.steady.queue_count)
        problems = poll_until(stage.stack.steady.problems, lambda found: not found, what=what, within=within)
        healthy_after, is_served = seconds_since_heal(stage.events), not problems and _is_served(load)
        has_spent_load = max(_count(load.workload.status()["streams"], "attempted").values()) >= MOST
        load.workload.stop(stream="*")
        # A queue that has not come back must not hide what the others have lost.
        load.readable = [queue for queue in load.readable if not any(f"{queue} " in text for text in problems)]
        history, _ = load.collect()
    before = [(at, one) for at, one in samples if at <= cut_at]
    after = next(one for at, one in samples if at > cut_at)
    frozen = next((one for at, one in samples if has_survivors and at > cut_at + FREEZE), samples[-1][1])
    earlier = next((_count(one, "confirmed") for at, one in reversed(before) if at <= cut_at - LEAD), {})
    return PowerCut(
        history=history,
        targets=streams,
        attempts=[(cut_at - began, {}), *((cut_at - at, _count(one, "attempted")) for at, one in before)],
        attempted=_count(frozen, "attempted"),
        has_spent_load=has_spent_load,
        idle=[str(streams[name].queue) for name in streams if after[name]["confirmed"] == earlier.get(name, 0)],
        problems=problems,
        healthy_after=healthy_after,
        is_served=is_served,
    )


def await_exposure(stage: Stage, targets: Sequence[Target]) -> None:
    """Let the load run for longer than an agreed recovery point, or a loss could never exceed it.

    The engine's kernel is not the servers', and may cache data for minutes, so imitate the default writeback at its latest.
    """
    agreed = max((point.seconds for target in targets if (point := _find_point(stage, target))), default=0)
    watch_for(LEAD, "the load before the power cut")
    if agreed >= WRITEBACK:
        stage.cluster.nodes[0].get_disks().sync()
    if agreed:
        watch_for(min(agreed, WRITEBACK), "the load within the agreed recovery point")


@contextlib.contextmanager
def _sampling(load: QueueLoad) -> Iterator[list[tuple[float, Counters]]]:
    """Record every stream's counters ten times a second, also while the fault is being injected, and once at the end."""
    samples: list[tuple[float, Counters]] = []
    is_over = threading.Event()

    def record() -> None:
        while True:
            is_last = is_over.wait(0.1)
            samples.append((clock.now(), load.workload.status()["streams"]))
            if is_last:
                return

    with ThreadPoolExecutor(max_workers=1) as pool:
        recording = pool.submit(record)
        try:
            yield samples
        finally:
            is_over.set()
        recording.result()


def _count(counters: Counters, kind: str) -> dict[str, int]:
    return {name: one[kind] for name, one in counters.items()}


def _write_declarations(stage: Stage, targets: Sequence[Target]) -> None:
    """Imitate a cluster that has run for some time: only the load is still cached when the power fails."""
    if quorum := [target.queue for target in targets if target.queue.type == "quorum"]:
        stage.cluster.await_written(quorum[-1].name, quorum[-1].vhost)
    else:
        stage.cluster.at_once(lambda node: node.flush_metadata())
    stage.cluster.nodes[0].get_disks().sync()


def _is_served(load: QueueLoad) -> bool:
    before = load.workload.progress()

    def has_advanced() -> bool:
        now = load.workload.status()["streams"]
        return all(one["confirmed"] > before[name][0] or one["attempted"] >= MOST for name, one in now.items())

    return matches_in_time(has_advanced, bool, what="a confirm for every publisher", within=SERVED_WITHIN, every=0.1)


def _find_point(stage: Stage, target: Target) -> RecoveryPoint | None:
    return find_recovery_point(stage.recovery_points, target.queue.vhost, target.queue.name)


def split_by_recovery_point(stage: Stage, kind: Sequence[Target]) -> list[list[Target]]:
    """Split a kind, so that a queue with an agreed recovery point never stands for one without it."""
    parts: dict[float | None, list[Target]] = {}
    for target in kind:
        point = _find_point(stage, target)
        parts.setdefault(point.seconds if point else None, []).append(target)
    return [*parts.values()]


def check_loss(stage: Stage, seen: PowerCut) -> Iterator[Verdict]:
    """Check that no confirmed message is lost. A loss within an agreed recovery point is judged apart, as a condition."""
    losing = {stream.name: stream for stream in seen.history.streams if stream.lost.count()}
    excused, exceeded = [], []
    for name, stream in losing.items():
        queue, point = seen.targets[name].queue, _find_point(stage, seen.targets[name])
        age = math.ceil(10 * seen.measure_age(stream)) / 10 if seen.has_recovery_point(stream) else math.inf
        if point and age <= point.seconds:
            excused.append(name)
            stage.expect_loss(name, reason=f"the agreement accepts a recovery point of {point.seconds:g} s for {queue}")
            assumed = f", assuming that Linux writes cached data within {WRITEBACK:g} s" * (point.seconds >= WRITEBACK)
            failed = check(RECOVERY_POINT, False, seen.describe_loss(stream) + assumed)
            verdict = replace(failed, is_safety=True, unit="s")
            yield replace(verdict, measured=age, budget=0, measure=RECOVERY_POINT, queue=(queue.vhost, queue.name))
        else:
            exceeded.append(seen.describe_loss(stream) + (f" (agreed: {point.seconds:g} s)" if point else ""))
    rest = seen.history.only(lambda name: name not in excused)
    if exceeded:
        loss = QueueLoss(stage.stack)
        verdict = loss.check(rest, [], "in the power cut")
        queues = [seen.targets[name].queue for name in losing if name not in excused]
        reason = f"{verdict.reason}: {format_list(exceeded, separator='; ')}"
        has_quorum = any(queue.type == "quorum" for queue in queues)
        fix = "A quorum queue syncs before it confirms: look for a setting that disables that" if has_quorum else REMEDY
        lines = [line for one in queues for line in loss.locate(one, ["name"], f"its type is {one.type}", fix=fix)]
        yield replace(verdict, reason=reason, locations=tuple(dict.fromkeys(lines)), fix=fix)
    elif unsure := [str(seen.targets[one.name].queue) for one in seen.history.streams if one.unseen.count()]:
        yield Verdict(
            Outcome.UNDECIDED, LOSS, f"{format_list(unsure)} could not be read to the end after the power cut"
        )
    elif seen.idle:
        yield Verdict(
            Outcome.UNDECIDED, LOSS, f"{format_list(seen.idle)} confirmed nothing in the {LEAD:g} s before the cut"
        )
    elif rest.streams:
        yield QueueLoss(stage.stack).check(rest, [], "in the power cut")
