"""The load of a rollout or an upgrade: live traffic, and backlogs that are read only at the end."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base import clock
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.queues.plan import MESSAGE_BYTES, Target
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rollout.backlog import get_lifetime, may_drop
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import (
    collect_affected_queues,
    load_access,
    plan_load,
    user_queues,
    with_policies,
)
from pytest_rmqha.scenarios.user_queues.queue_load import FILLING, MAX_FILLED, QueueLoad, list_coverage, to_target
from pytest_rmqha.workload.history import History, Stream

MIN_DURATION = 6.0  # seconds for the shortest maintenance: one step and its rollback
MAY_DROP = "its TTL or length limit could drop messages during {}, so their loss was not judged"
CLIENT_LIFETIME = 4 * 3600  # seconds; an upgrade through many series outlasts the clients' default
Kinds = Sequence[Sequence[Target]]


@dataclass(frozen=True)
class Backlog:
    """The messages that a queue confirmed, and how many it must have confirmed for their survival to be evidence."""

    queue: Queue
    confirmed: int
    required: int

    @property
    def is_evidence(self) -> bool:
        return self.confirmed >= self.required


class QueueChoice(NamedTuple):
    """The queues that get a backlog. The ``busy`` ones also get live traffic, so they must stay available."""

    busy: Sequence[Target]
    idle: Sequence[Target] = ()


@dataclass(frozen=True)
class MaintenanceTraffic:
    """The load that runs from the first step to the last."""

    load: QueueLoad
    filled: Sequence[Target]  # the queues that hold a backlog
    user_queues: Sequence[Queue]  # all of them, filled or not
    began: float  # the time before the first message of the backlogs
    occasion: str  # "the rollout" or "the upgrade"

    @property
    def standard_streams(self) -> tuple[str, ...]:
        workload = self.load.workload
        return tuple(workload.stream_of(queue) for queue in workload.queues)


class BacklogAssessment(NamedTuple):
    """The part of the load that can be judged, given each queue's own limits."""

    history: History  # without the losses and waits that those limits explain
    backlogs: tuple[Backlog, ...]
    exempt: list[Target]  # the queues that were allowed to drop messages


@contextlib.contextmanager
def run_traffic(stage: Stage, occasion: str, choose: Callable[[Kinds], QueueChoice]) -> Iterator[MaintenanceTraffic]:
    """Run the standard load, and fill a test queue and the chosen ones among the user's kinds of queue."""
    standard = [stage.quorum("quorum.load")]
    if stage.series.has_mirrors:
        standard.append(stage.mirrored("ha.load"))
    api = stage.cluster.any_answering().api
    backlog_queue = stage.replicated("ha.backlog")
    backlog_target = to_target(api.queue(stage.cluster.vhost, backlog_queue))
    standard_targets = [to_target(api.queue(stage.cluster.vhost, name)) for name in standard]

    with user_queues(stage) as reported:
        choice = choose(plan_load(stage, reported.queues).kinds)
        busy = [backlog_target, *choice.busy]
        filled = [*busy, *choice.idle]
        with load_access(stage, collect_affected_queues(filled)):
            load = QueueLoad(stage, [*filled, *standard_targets], standard)
            load.workload.extend_lifetime(CLIENT_LIFETIME)
            with load.workload.running():
                began = clock.now()
                load.fill(busy)
                load.fill_once(choice.idle)
                yield MaintenanceTraffic(
                    load=load, filled=filled, user_queues=reported.queues, began=began, occasion=occasion
                )
                load.read_back(list_read_queues(filled))
            load.mark_unread()


def list_read_queues(filled: Sequence[Target]) -> list[Queue]:
    """Return the filled queues and their dead-letter queues. As in every scenario, a kept dead letter is no loss."""
    queues = [target.queue for target in filled]
    for target in filled:
        queues += target.dead_letter_queues
    return list(dict.fromkeys(queues))


def choose_one_of_each(kinds: Kinds) -> list[Target]:
    """Return one of each kind of queue that can keep a backlog throughout, the longest-lived first."""

    def rank(target: Target) -> tuple[float, float]:
        return -get_lifetime(target.queue), -target.queue.capacity(MESSAGE_BYTES)

    def can_keep(queue: Queue) -> bool:
        return queue.capacity(MESSAGE_BYTES) >= 1 and not may_drop(queue, MIN_DURATION, FILLING)

    best_of_each_kind = [min(kind, key=rank) for kind in kinds]
    usable = [target for target in best_of_each_kind if can_keep(target.queue)]
    return sorted(usable, key=rank)


def choose_filled(kinds: Kinds) -> list[Target]:
    """Return the lasting queues that are replicated, and so can take live traffic while a broker is down."""
    queues = [target for target in choose_one_of_each(kinds) if target.queue.type != "stream"]
    replicated = [target for target in queues if len(target.queue.replicas.members) > 1]
    return replicated[:MAX_FILLED]


def assess_traffic(
    stage: Stage, traffic: MaintenanceTraffic, changed: Sequence[Queue], temporary: set[str]
) -> BacklogAssessment:
    """Assess the finished traffic, given the queues after the change and the objects that may expire."""
    expired = _find_expired_queues(traffic.filled, changed, temporary)
    backlog_age = clock.now() - traffic.began
    assessment = assess_backlogs(traffic.load, traffic.filled, changed, expired, backlog_age)
    _excuse_queue_limits(stage, traffic, assessment)
    return assessment


def _find_expired_queues(filled: Sequence[Target], remaining: Sequence[Queue], temporary: set[str]) -> list[Queue]:
    """Return the filled queues that have disappeared, and were allowed to."""
    vanished = [target.queue for target in filled if target.queue not in remaining]
    return [queue for queue in vanished if str(queue) in temporary]


def _excuse_queue_limits(stage: Stage, traffic: MaintenanceTraffic, assessment: BacklogAssessment) -> None:
    """Keep the report from counting a full queue's rejections as an outage, or expired messages as lost."""
    load = traffic.load
    waiting_roles = {gap.role for gap in load.workload.history.gaps}
    judged_roles = {gap.role for gap in assessment.history.gaps}
    excused_roles = waiting_roles - judged_roles
    load.workload.leave_out_waits(*excused_roles)

    exempt_streams = load.list_streams(assessment.exempt)
    if exempt_streams:
        stage.expect_loss(*sorted(exempt_streams), reason=MAY_DROP.format(traffic.occasion))
        load.workload.leave_out(lambda stream: stream in exempt_streams)


def list_backlog_notes(traffic: MaintenanceTraffic, assessment: BacklogAssessment) -> tuple[Note, ...]:
    """Return the notes on which of the user's queues held a backlog."""
    with_evidence = {backlog.queue for backlog in assessment.backlogs if backlog.is_evidence}
    tested = [target for target in traffic.filled if target.queue in with_evidence]
    exempt = [target.queue for target in assessment.exempt]
    judged = [queue for queue in traffic.user_queues if queue not in exempt]

    notes = list_coverage(judged, tested, traffic.occasion)
    notes += [Note(NOT_TESTED, MAY_DROP.format(traffic.occasion), (str(queue),)) for queue in exempt]
    return tuple(notes)


def assess_backlogs(
    load: QueueLoad,
    filled: Sequence[Target],
    after_rollout: Sequence[Queue],
    expired: Collection[Queue],
    duration: float,
) -> BacklogAssessment:
    """Separate what must be judged from what a queue's own limits explain.

    ``after_rollout`` holds the filled queues under their new policies.
    ``duration`` is the longest that a message has waited.
    """
    history = load.workload.history
    backlogs = []
    exempt = []
    for target in filled:
        queue = target.queue
        # Queues compare by name, so these are the same queue under its old and its new policy.
        versions = [queue] + [version for version in after_rollout if version == queue]
        offered = _count_offered(load, filled, queue)
        may_have_dropped = queue in expired or any(may_drop(version, duration, offered) for version in versions)
        if may_have_dropped:
            exempt.append(target)
            continue

        # A full queue rightly rejects its publishers.
        if any(offered > version.capacity(MESSAGE_BYTES) for version in versions):
            history = history.without_waits_of(*load.list_streams([target]))
        backlogs.append(_count_backlog(queue, _find_streams(load, [target])))

    exempt_streams = load.list_streams(exempt)
    history = history.only(lambda name: name not in exempt_streams)
    return BacklogAssessment(history, tuple(backlogs), exempt)


def _count_offered(load: QueueLoad, filled: Sequence[Target], queue: Queue) -> int:
    """Count the messages that may have reached the queue, including those that were meant for other queues."""
    sources = [target for target in filled if queue in target.affected_queues]
    return sum(stream.attempted for stream in _find_streams(load, sources))


def _find_streams(load: QueueLoad, targets: Sequence[Target]) -> list[Stream]:
    names = load.list_streams(targets)
    return [stream for stream in load.workload.history.streams if stream.name in names]


def _count_backlog(queue: Queue, streams: Sequence[Stream]) -> Backlog:
    """Count the confirmed backlog. A queue with a low length limit need only have been half full."""
    half_full = max(1, queue.capacity(MESSAGE_BYTES) / 2)
    required = int(min(FILLING, half_full))
    # In a short queue, the live traffic takes room from the backlog, so its messages count too.
    is_short = required < FILLING
    backlog_streams = [stream for stream in streams if stream.name.startswith("backlog.")]
    counted = streams if is_short else backlog_streams
    confirmed = sum(stream.confirmed.count() for stream in counted)
    return Backlog(queue, confirmed, required)


def read_queues(stage: Stage, targets: Sequence[Target], *, may_fail: bool) -> list[Queue]:
    """Return the queues with their current policies, or none if reading them ``may_fail`` and does."""
    keys = {(target.queue.vhost, target.queue.name) for target in targets}
    try:
        entries = with_policies(stage.cluster, lambda entry: (entry["vhost"], entry["name"]) in keys)
        return [Queue.from_api(entry) for entry in entries]
    except HarnessError:
        if may_fail:
            return []
        raise
