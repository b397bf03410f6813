"""Records what was published before a power cut, and what has survived it.

No consumer runs before the cut, because a message that was delivered at once would hide that it never reached a disk.

The cut finds 2 s of messages, on disks that were synced just before.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, EarlyEnd, matches_in_time, poll_until, seconds, with_grace
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.problems import Problem
from pytest_rmqha.model.queues.plan import MAX_BACKLOG, Target
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.size import extend_for_queues
from pytest_rmqha.probes.events import find_last_injection, seconds_since_heal
from pytest_rmqha.probes.power_cuts.counter_samples import (
    CounterSample,
    PublishedSoFar,
    find_sample_after,
    list_progress,
    sample_counters,
    take_sample,
)
from pytest_rmqha.probes.power_cuts.recovery_points import MIN_LOAD_TIME, await_exposure
from pytest_rmqha.probes.queues.queue_recovery import give_up_on_silent_queues
from pytest_rmqha.probes.waits import note_cut_short, note_early_end
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import collect_affected_queues, load_access
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.dead_ends import explain_unavailable_queues, find_unreplicated
from pytest_rmqha.stack.steady import VHOST_PREFIX
from pytest_rmqha.workload.history import History

FREEZE_DELAY = 0.5
"""Seconds between the request to freeze a broker and its last confirm."""
MAX_MESSAGES = MAX_BACKLOG - 10
"""The most messages that are published to one queue."""
SERVED_WITHIN = seconds(30)


@dataclass(frozen=True, kw_only=True)
class PowerCut:
    """Observations of a power cut."""

    history: History
    targets: Mapping[str, Target]  # by the name of the stream of messages
    progress: Sequence[PublishedSoFar]  # from the start of the load until the cut
    published_at_cut: Mapping[str, int]  # messages by stream
    idle: Sequence[str] = ()  # the queues that confirmed nothing just before the cut
    has_spent_load: bool = False  # whether a publisher ran out of messages, so that its recovery cannot be seen
    problems: Sequence[Problem] = ()  # why the stack did not become healthy
    lacks_only_replicas: bool = False  # whether they all concern queues that still serve clients
    healthy_after: float  # seconds from the heal until the stack was healthy
    is_served: bool  # whether every publisher then got a confirm


class PowerCutWatch:
    """Publishes to the queues until the power is cut, and reads them back after the boot.

    Inject the ``fault`` within the block of ``publishing``, and call ``observe_outage`` while it is in effect.
    """

    result: PowerCut
    """The observations, once that block has ended."""

    def __init__(
        self, stage: Stage, fault: Fault, targets: Sequence[Target], healthy_within: Budget = seconds(60)
    ) -> None:
        self._stage = stage
        self._fault = fault
        self._targets = targets
        self._healthy_within = healthy_within
        self._victims = [node for node in stage.cluster.nodes if node.service in fault.targets]
        self._has_survivors = len(self._victims) < len(stage.cluster.nodes)
        self._sampling = contextlib.ExitStack()

    @contextlib.contextmanager
    def publishing(self) -> Iterator[None]:
        stage = self._stage
        with stage.sharing.offer(), load_access(stage, collect_affected_queues(self._targets)):
            stage.sharing.before_fault(self._fault)
            self._start_load()
            with self._sampling:
                samples = self._sampling.enter_context(sample_counters(self._load))
                if not _await_confirms(self._load):
                    raise NoVerdict("the power was not cut, because not every publisher was served beforehand")
                await_exposure(stage, self._targets)
                yield
            self.result = self._observe_recovery(samples)

    def observe_outage(self) -> None:
        """End the sampling of the load. If some brokers have kept their power, wait until they confirm messages."""
        self._sampling.close()
        self._stage.sharing.during_fault()
        if self._has_survivors:
            _await_new_leaders(self._stage, self._load, self._targets_by_stream, self._unreplicated)

    def _start_load(self) -> None:
        stage = self._stage
        if self._has_survivors:
            stage.aim_ordinary_clients(self._victims[0])
        _flush_declarations_to_disk(stage, self._targets)
        self._unreplicated = _find_unreplicated_victims(stage, self._fault, self._targets)
        self._load = QueueLoad(stage, self._targets)
        self._began = clock.now()
        self._targets_by_stream = self._load.publish_steadily(MAX_MESSAGES)
        self._load.workload.require_messages_at_risk()

    def _observe_recovery(self, samples: Sequence[CounterSample]) -> PowerCut:
        stage = self._stage
        load = self._load
        problems = _await_healthy(stage, self._healthy_within)
        healthy_after = seconds_since_heal(stage.events)
        unavailable = _find_unavailable_queues(stage, problems)
        is_available = not unavailable and all(problem.queue for problem in problems)
        is_served = is_available and _await_confirms(load)
        has_spent_load = max(take_sample(load).attempted.values()) >= MAX_MESSAGES
        if not is_available:
            give_up_on_silent_queues(stage)
        history = _read_back(load, unavailable)

        cut_at = find_last_injection(stage.events).at
        # Surviving brokers keep the counters rising after the cut. Without any, the last sample is the most exact.
        sample_at_cut = find_sample_after(samples, cut_at + FREEZE_DELAY) if self._has_survivors else samples[-1]
        return PowerCut(
            history=history,
            targets=self._targets_by_stream,
            progress=list_progress(samples, self._began, cut_at),
            published_at_cut=sample_at_cut.attempted,
            has_spent_load=has_spent_load,
            idle=_find_idle_queues(self._targets_by_stream, samples, cut_at),
            problems=problems,
            lacks_only_replicas=bool(problems) and is_available,
            healthy_after=healthy_after,
            is_served=is_served,
        )


def _find_unreplicated_victims(stage: Stage, fault: Fault, targets: Sequence[Target]) -> set[Queue]:
    """Return the queues that cannot serve without a broker that the fault strikes."""
    queues = [target.queue for target in targets]
    unreplicated: set[Queue] = set()
    for node in stage.cluster.nodes:
        if node.service in fault.targets:
            unreplicated |= find_unreplicated(node, queues)
    return unreplicated


def _await_new_leaders(
    stage: Stage, load: QueueLoad, targets_by_stream: Mapping[str, Target], unreplicated: Collection[Queue]
) -> None:
    """Wait until new leaders confirm messages, which the returning broker must catch up with."""

    def explain_stall(streams: Sequence[str]) -> str:
        return explain_unavailable_queues([targets_by_stream[name].queue for name in streams], unreplicated)

    early_end = EarlyEnd(explain_stall)
    if not _await_confirms(load, early_end) and not early_end.reason:
        note_cut_short(stage)
    note_early_end(stage, early_end, "confirms during the power cut")


def _await_healthy(stage: Stage, limit: Budget) -> Sequence[Problem]:
    """Wait for the stack to become healthy, and return the problems that remain."""

    def is_judged_here(vhost: str) -> bool:  # a companion answers for its own queues
        return vhost.startswith(stage.cluster.vhost) or not vhost.startswith(VHOST_PREFIX)

    steady = replace(stage.stack.steady, covers_vhost=is_judged_here)
    what = "a healthy stack after its boot"
    within = extend_for_queues(with_grace(limit), steady.queue_count)
    early_end = EarlyEnd(steady.explain_lasting_problems)
    with stage.timeline.waiting(what):
        remaining = poll_until(
            steady.problems, lambda problems: not problems, what=what, within=within, early_end=early_end
        )
    if remaining and early_end.reason:
        first, *others = remaining  # a message may show only the first few
        explained = replace(first, text=f"{first.text} ({early_end.describe()})")
        return [explained, *others]
    return remaining


def _find_unavailable_queues(stage: Stage, problems: Sequence[Problem]) -> set[tuple[str, str]]:
    """Return the vhost and name of each unhealthy queue whose leader does not answer. The others can be read."""
    unavailable = set()
    for queue in {problem.queue for problem in problems if problem.queue}:
        try:
            stage.cluster.any_answering().api.counts(*queue)
        except (HarnessError, KeyError):
            unavailable.add(queue)
    return unavailable


def _read_back(load: QueueLoad, unavailable: Collection[tuple[str, str]]) -> History:
    """Stop publishing and drain the queues. One that has not come back must not hide what the others lost."""
    load.workload.stop(stream="*")
    load.readable = [queue for queue in load.readable if (queue.vhost, queue.name) not in unavailable]
    history, _ = load.collect()
    return history


def _find_idle_queues(targets: Mapping[str, Target], samples: Sequence[CounterSample], cut_at: float) -> list[str]:
    """Return the queues that confirmed nothing in the last ``MIN_LOAD_TIME`` seconds before the cut."""
    early_samples = [sample for sample in samples if sample.at <= cut_at - MIN_LOAD_TIME]
    confirmed_earlier = early_samples[-1].confirmed if early_samples else {}
    confirmed_at_cut = find_sample_after(samples, cut_at).confirmed

    idle = []
    for stream, target in targets.items():
        if confirmed_at_cut[stream] == confirmed_earlier.get(stream, 0):
            idle.append(str(target.queue))
    return idle


def _flush_declarations_to_disk(stage: Stage, targets: Sequence[Target]) -> None:
    """Imitate a cluster that has run for some time: only the load is still cached when the power fails."""
    quorum = [target.queue for target in targets if target.queue.type == "quorum"]
    last_by_members = {queue.replicas.members: queue for queue in quorum}  # a broker writes its names in order
    for queue in last_by_members.values():
        stage.cluster.await_written(queue.name, queue.vhost)
    stage.cluster.at_once(lambda node: node.flush_metadata())
    stage.cluster.nodes[0].get_disks().sync()


def _await_confirms(load: QueueLoad, early_end: EarlyEnd[Sequence[str]] | None = None) -> bool:
    """Return whether every publisher that still has messages to send gets a new confirm in time."""
    before = load.workload.progress()

    def list_stalled() -> list[str]:
        stalled = []
        for name, counters in load.workload.status()["streams"].items():
            confirmed_before, _ = before[name]
            is_stalled = counters["confirmed"] <= confirmed_before
            if is_stalled and counters["attempted"] < MAX_MESSAGES:
                stalled.append(name)
        return stalled

    return matches_in_time(
        list_stalled,
        lambda stalled: not stalled,
        what="a confirm for every publisher",
        within=SERVED_WITHIN,
        every=0.1,
        early_end=early_end,
    )
