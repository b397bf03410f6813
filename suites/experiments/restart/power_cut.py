"""Cuts the power under load, and checks which messages were lost and how long before the cut they were published.

No consumer runs before the cut, because a message that was delivered at once would hide that it never reached a disk.

Messages are numbered, and are dated by sampling the publishers' counters. If a stream had published 80 messages 2 s
before the cut, and its first lost message is number 83, the loss reaches back at most 2 s: its *recovery point*.
The user's ``--rmq-agreement`` file may accept a recovery point for a queue.
"""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import NamedTuple

from experiments.events import find_last_injection
from experiments.restart.whole_cluster import seconds_since_heal
from experiments.workloads.queue_load import QueueLoad
from experiments.workloads.queue_loss import QueueLoss
from experiments.workloads.user_queues import collect_affected_queues, load_access
from pytest_rmqha.checkers.delivery import LOSS, RECOVERY_POINT
from pytest_rmqha.model.expectations.problems import Problem
from pytest_rmqha.model.queues.plan import MAX_BACKLOG, Target
from pytest_rmqha.model.queues.queue import RecoveryPoint, find_recovery_point
from pytest_rmqha.model.queues.size import extend_for_queues
from pytest_rmqha.stack.steady import VHOST_PREFIX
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

MIN_LOAD_TIME = 2.0
"""Seconds for which the load runs before the cut, at least."""
WRITEBACK = 35.0
"""Seconds within which Linux writes cached data by default: ``dirty_expire_centisecs`` and one more interval."""
FREEZE_DELAY = 0.5
"""Seconds between the request to freeze a broker and its last confirm."""
MAX_MESSAGES = MAX_BACKLOG - 10
"""The most messages that are published to one queue."""
SAMPLE_INTERVAL = 0.1
SERVED_WITHIN = seconds(30)
REMEDY = (
    "Use a quorum queue, which syncs before it confirms, or accept the loss under recovery_points in the "
    "--rmq-agreement file"
)


@dataclass(frozen=True)
class CounterSample:
    """The counters of every stream at one moment."""

    at: float
    streams: Mapping[str, Mapping[str, int]]

    @property
    def attempted(self) -> dict[str, int]:
        return {name: counters["attempted"] for name, counters in self.streams.items()}

    @property
    def confirmed(self) -> dict[str, int]:
        return {name: counters["confirmed"] for name, counters in self.streams.items()}


class PublishedSoFar(NamedTuple):
    """How many messages each stream had published at one moment before the cut."""

    seconds_before_cut: float
    by_stream: Mapping[str, int]


@dataclass(frozen=True, kw_only=True)
class PowerCut:
    """Observations of a power cut."""

    history: History
    targets: Mapping[str, Target]  # by the name of the stream of messages
    progress: Sequence[PublishedSoFar]  # from the start of the load until the cut
    published_at_cut: Mapping[str, int]  # messages by stream
    idle: Sequence[str] = ()  # the queues that confirmed nothing just before the cut
    has_spent_load: bool = False  # whether a publisher ran out of messages, so that its recovery cannot be seen
    problems: Sequence[str] = ()  # why the stack did not become healthy
    healthy_after: float  # seconds from the heal until the stack was healthy
    is_served: bool  # whether every publisher then got a confirm

    def measure_age(self, stream: Stream) -> float:
        """Return at most how many seconds before the cut the oldest lost message was published."""
        first_lost_number = min(stream.lost.ones())
        ages = []  # of the samples that were taken before that message was published
        for seconds_before_cut, published in self.progress:
            if published.get(stream.name, 0) <= first_lost_number:
                ages.append(seconds_before_cut)
        return min(ages)

    def has_recovery_point(self, stream: Stream) -> bool:
        """Return whether the loss is bounded: an older message survived, and so did all that followed the cut."""
        has_older_survivor = min(stream.confirmed.ones()) < min(stream.lost.ones())
        return has_older_survivor and not self._has_loss_after_cut(stream)

    def _has_loss_after_cut(self, stream: Stream) -> bool:
        last_lost_number = max(stream.lost.ones())
        return last_lost_number >= self.published_at_cut[stream.name]

    def describe_loss(self, stream: Stream) -> str:
        loss = f"{self.targets[stream.name].queue} lost {stream.lost.count()} of {stream.confirmed.count()} messages"
        if self._has_loss_after_cut(stream):
            return f"{loss}, including some that were published after the cut"
        age = f"{self.measure_age(stream):.1f} s before the cut"
        if self.has_recovery_point(stream):
            return f"{loss}, published up to {age}"
        return f"{loss}, back to the first, published {age}: its recovery point is at least that"


def cut_power_under_load(
    stage: Stage, fault: Fault, targets: Sequence[Target], healthy_within: Budget = seconds(60)
) -> PowerCut:
    """Publish to the queues, cut the power, boot the hosts, and read the queues back."""
    has_survivors = any(node.service not in fault.targets for node in stage.cluster.nodes)
    with stage.sharing.offer(), load_access(stage, collect_affected_queues(targets)):
        stage.sharing.before_fault(fault)
        _flush_declarations_to_disk(stage, targets)
        load = QueueLoad(stage, targets)
        began = clock.now()
        targets_by_stream = load.publish_steadily(MAX_MESSAGES)

        with _cut_power(stage, load, fault, targets) as samples:
            cut_at = find_last_injection(stage.events).at
            stage.sharing.during_fault()
            if has_survivors:
                _await_confirms(load)  # new leaders confirm messages that the returning broker must catch up with

        problems = _await_healthy(stage, healthy_within)
        healthy_after = seconds_since_heal(stage.events)
        is_served = False
        if not problems:
            is_served = _await_confirms(load)
        has_spent_load = max(_take_sample(load).attempted.values()) >= MAX_MESSAGES
        history = _read_back(load, problems)

    # Surviving brokers keep the counters rising after the cut. Without any, the last sample is the most exact.
    sample_at_cut = _find_sample_after(samples, cut_at + FREEZE_DELAY) if has_survivors else samples[-1]
    return PowerCut(
        history=history,
        targets=targets_by_stream,
        progress=_list_progress(samples, began, cut_at),
        published_at_cut=sample_at_cut.attempted,
        has_spent_load=has_spent_load,
        idle=_find_idle_queues(targets_by_stream, samples, cut_at),
        problems=problems,
        healthy_after=healthy_after,
        is_served=is_served,
    )


@contextlib.contextmanager
def _cut_power(stage: Stage, load: QueueLoad, fault: Fault, targets: Sequence[Target]) -> Iterator[list[CounterSample]]:
    """Sample the load until the power is cut, and yield the samples. The power returns at the end of the block."""
    with contextlib.ExitStack() as outage:
        with _sampling(load) as samples:
            if not _await_confirms(load):
                raise NoVerdict("the power was not cut, because not every publisher was served beforehand")
            await_exposure(stage, targets)
            outage.enter_context(stage.chaos.inject(fault))  # the outage outlasts the sampling
        yield samples


def _list_progress(samples: Sequence[CounterSample], began: float, cut_at: float) -> list[PublishedSoFar]:
    """Return the publishers' progress up to the cut, starting with nothing published when the load ``began``."""
    progress = [PublishedSoFar(cut_at - began, by_stream={})]
    for sample in samples:
        if sample.at <= cut_at:
            progress.append(PublishedSoFar(cut_at - sample.at, by_stream=sample.attempted))
    return progress


def _await_healthy(stage: Stage, limit: Budget) -> Sequence[Problem]:
    """Wait for the stack to become healthy, and return the problems that remain."""

    def is_judged_here(vhost: str) -> bool:  # a companion answers for its own queues
        return vhost.startswith(stage.cluster.vhost) or not vhost.startswith(VHOST_PREFIX)

    steady = replace(stage.stack.steady, covers_vhost=is_judged_here)
    what = "a healthy stack after its boot"
    within = extend_for_queues(with_grace(limit), steady.queue_count)
    return poll_until(steady.problems, lambda problems: not problems, what=what, within=within)


def _read_back(load: QueueLoad, problems: Sequence[Problem]) -> History:
    """Stop publishing and drain the healthy queues. One that has not come back must not hide what the others lost."""
    unhealthy_queues = {problem.queue for problem in problems}
    load.workload.stop(stream="*")
    load.readable = [queue for queue in load.readable if (queue.vhost, queue.name) not in unhealthy_queues]
    history, _ = load.collect()
    return history


def _find_sample_after(samples: Sequence[CounterSample], moment: float) -> CounterSample:
    """Return the first sample after this moment, or else the last one."""
    for sample in samples:
        if sample.at > moment:
            return sample
    return samples[-1]


def _find_idle_queues(targets: Mapping[str, Target], samples: Sequence[CounterSample], cut_at: float) -> list[str]:
    """Return the queues that confirmed nothing in the last ``MIN_LOAD_TIME`` seconds before the cut."""
    early_samples = [sample for sample in samples if sample.at <= cut_at - MIN_LOAD_TIME]
    confirmed_earlier = early_samples[-1].confirmed if early_samples else {}
    confirmed_at_cut = _find_sample_after(samples, cut_at).confirmed

    idle = []
    for stream, target in targets.items():
        if confirmed_at_cut[stream] == confirmed_earlier.get(stream, 0):
            idle.append(str(target.queue))
    return idle


def await_exposure(stage: Stage, targets: Sequence[Target]) -> None:
    """Let the load run for longer than an agreed recovery point, or a loss could never exceed it.

    The Docker host may cache data for minutes, whereas a server writes it within ``WRITEBACK`` seconds. If the
    agreed recovery point is at least that long, the disks are therefore synced that many seconds before the cut.
    """
    points = [_find_agreed_point(stage, target) for target in targets]
    longest_agreed = max((point.seconds for point in points if point), default=0)
    watch_for(MIN_LOAD_TIME, "the load before the power cut")
    if longest_agreed >= WRITEBACK:
        stage.cluster.nodes[0].get_disks().sync()
    if longest_agreed:
        watch_for(min(longest_agreed, WRITEBACK), "the load within the agreed recovery point")


@contextlib.contextmanager
def _sampling(load: QueueLoad) -> Iterator[list[CounterSample]]:
    """Record every stream's counters in the background throughout the block, and once more at its end."""
    samples: list[CounterSample] = []
    is_over = threading.Event()

    def record() -> None:
        while not is_over.wait(SAMPLE_INTERVAL):
            samples.append(_take_sample(load))
        samples.append(_take_sample(load))

    with ThreadPoolExecutor(max_workers=1) as pool:
        recording = pool.submit(record)
        try:
            yield samples
        finally:
            is_over.set()
        recording.result()


def _take_sample(load: QueueLoad) -> CounterSample:
    return CounterSample(clock.now(), load.workload.status()["streams"])


def _flush_declarations_to_disk(stage: Stage, targets: Sequence[Target]) -> None:
    """Imitate a cluster that has run for some time: only the load is still cached when the power fails."""
    quorum = [target.queue for target in targets if target.queue.type == "quorum"]
    if quorum:
        stage.cluster.await_written(quorum[-1].name, quorum[-1].vhost)
    else:
        stage.cluster.at_once(lambda node: node.flush_metadata())
    stage.cluster.nodes[0].get_disks().sync()


def _await_confirms(load: QueueLoad) -> bool:
    """Return whether every publisher that still has messages to send gets a new confirm in time."""
    before = load.workload.progress()

    def has_advanced() -> bool:
        for name, counters in load.workload.status()["streams"].items():
            confirmed_before, _ = before[name]
            is_stalled = counters["confirmed"] <= confirmed_before
            if is_stalled and counters["attempted"] < MAX_MESSAGES:
                return False
        return True

    return matches_in_time(has_advanced, bool, what="a confirm for every publisher", within=SERVED_WITHIN, every=0.1)


def _find_agreed_point(stage: Stage, target: Target) -> RecoveryPoint | None:
    return find_recovery_point(stage.recovery_points, target.queue.vhost, target.queue.name)


def split_by_recovery_point(stage: Stage, kind: Sequence[Target]) -> list[list[Target]]:
    """Group similar queues by their agreed recovery point, so that each group is tested by one of its own."""
    parts: dict[float | None, list[Target]] = {}
    for target in kind:
        point = _find_agreed_point(stage, target)
        parts.setdefault(point.seconds if point else None, []).append(target)
    return list(parts.values())


def check_loss(stage: Stage, cut: PowerCut) -> Iterator[Verdict]:
    """Check that no confirmed message is lost. A loss within an agreed recovery point gets a verdict of its own."""
    excused_names = []
    unexcused = []
    for stream in cut.history.streams:
        if not stream.lost.count():
            continue
        point = _find_agreed_point(stage, cut.targets[stream.name])
        if point and _measure_recovery_point(cut, stream) <= point.seconds:
            excused_names.append(stream.name)
            yield _excuse_loss(stage, cut, stream, point)
        else:
            unexcused.append(stream)

    history = cut.history.only(lambda name: name not in excused_names)
    unread = [cut.targets[stream.name].queue for stream in cut.history.streams if stream.unseen.count()]
    if unexcused:
        yield _report_loss(stage, cut, history, unexcused)
    elif unread:
        reason = f"{format_list(unread)} could not be read to the end after the power cut"
        yield Verdict(Outcome.UNDECIDED, LOSS, reason)
    elif cut.idle:
        reason = f"{format_list(cut.idle)} confirmed nothing in the {MIN_LOAD_TIME:g} s before the cut"
        yield Verdict(Outcome.UNDECIDED, LOSS, reason)
    elif history.streams:
        yield QueueLoss(stage.stack).check(history, [], "in the power cut")


def _measure_recovery_point(cut: PowerCut, stream: Stream) -> float:
    """Return how far back the loss reaches, rounded up to a tenth of a second, or infinity if it is unbounded."""
    if not cut.has_recovery_point(stream):
        return math.inf
    return math.ceil(10 * cut.measure_age(stream)) / 10


def _excuse_loss(stage: Stage, cut: PowerCut, stream: Stream, point: RecoveryPoint) -> Verdict:
    """Declare the loss as expected, and return the failed verdict that the agreement then accepts as a condition."""
    queue = cut.targets[stream.name].queue
    stage.expect_loss(stream.name, reason=f"the agreement accepts a recovery point of {point.seconds:g} s for {queue}")

    reason = cut.describe_loss(stream)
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


def _report_loss(stage: Stage, cut: PowerCut, history: History, streams: Sequence[Stream]) -> Verdict:
    """Return the failed verdict for the streams whose loss no agreement covers."""
    descriptions = []
    for stream in streams:
        description = cut.describe_loss(stream)
        if point := _find_agreed_point(stage, cut.targets[stream.name]):
            description += f" (agreed: {point.seconds:g} s)"
        descriptions.append(description)

    loss = QueueLoss(stage.stack)
    verdict = loss.check(history, [], "in the power cut")
    reason = f"{verdict.reason}: {format_list(descriptions, separator='; ')}"

    queues = [cut.targets[stream.name].queue for stream in streams]
    has_quorum = any(queue.type == "quorum" for queue in queues)
    fix = "A quorum queue syncs before it confirms: look for a setting that disables that" if has_quorum else REMEDY
    locations = []
    for queue in queues:
        locations += loss.locate(queue, ["name"], f"its type is {queue.type}", fix=fix)
    return replace(verdict, reason=reason, locations=tuple(dict.fromkeys(locations)), fix=fix)
