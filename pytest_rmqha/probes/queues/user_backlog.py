"""Lets one of each kind of the user's replicated queues take part in a partition or a restart.

The kinds share a backlog: the agreement's, or else a small one. Each also gets a slow publisher through the entry
point, whose longest wait includes any blocking synchronisation of a mirror. No consumer runs until the fault is over.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import wraps

from pytest_rmqha.base.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.checkers.availability.availability import publishing_stalls_for_at_most
from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.backlog import MOST_PER_PUBLISHER, USER_BACKLOG, USER_TRAFFIC, divide_within
from pytest_rmqha.model.findings.notes import NOT_TESTED, TESTED, Note
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.verdict import Verdict
from pytest_rmqha.model.load import Load
from pytest_rmqha.model.queues.plan import Target, list_represented
from pytest_rmqha.model.queues.routing import DEFAULT_EXCHANGE, Route
from pytest_rmqha.probes.queues.leader_loss import (
    await_synchronised,
    choose_victim,
    declare_test_queue,
    restart_expiry_timers,
)
from pytest_rmqha.scenarios.backlog import await_further_confirms
from pytest_rmqha.scenarios.checks import Diagnoser, attach_diagnosis
from pytest_rmqha.scenarios.oracle import STALL_SYMPTOMS
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import load_access, plan_load, user_queues
from pytest_rmqha.scenarios.user_queues.queue_load import BACKLOG, LIVE, TRICKLE, QueueLoad, outlasts_experiments
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload

MIN_CAPACITY = 100
"""A queue with a lower length limit has no room for the load."""
MESSAGES_PER_SIDE = 10  # of a split cluster
MIN_FILL_RATE = 1000  # messages per second
PUBLISHERS_LAST = 200  # seconds at least, so that they outlast a partition under the default tick time
STARTED_WITHIN = seconds(20)
RESUMED_WITHIN = seconds(30)


@dataclass(frozen=True)
class UserTraffic:
    """What became of the user's queues. The lease checks their messages for loss."""

    history: History | None = None
    """Has the waits of the slow publishers. It is None if no queue took part."""
    notes: tuple[Note, ...] = ()

    def verify_waits(self, limit: Budget, diagnose: Diagnoser, situation: str) -> None:
        """Fail if one of these queues kept its publisher waiting for longer than ``limit``."""
        if self.history is None:
            return
        check_stalls = publishing_stalls_for_at_most(limit)

        @wraps(check_stalls)
        def check_user_queues(history: History) -> Verdict:
            verdict = check_stalls(history)
            return replace(verdict, reason=f"on the queues of your definitions, {verdict.reason}")

        symptoms = STALL_SYMPTOMS.get(situation, (Symptom.STALL,))
        verify(self.history, attach_diagnosis(check_user_queues, diagnose, symptoms))


def add_user_backlog(
    stage: Stage, workload: Workload, victim: Node, during: str, *, patience: float | None = None
) -> UserBacklog:
    """Give the user's replicated queues a backlog and slow publishers, for as long as the workload runs.

    ``during`` names the fault in the notes. ``patience`` is the confirm timeout for mirrored queues, in seconds. It
    must keep their publishers from opening a new channel on an isolated leader.
    """
    backlog = UserBacklog(stage, victim, during, patience)
    workload.surroundings.insert(0, backlog.at_risk)  # filling and draining can take minutes, which no client must feel
    return backlog


class UserBacklog:
    """The load on the user's queues. The ``victim`` is made to lead them, as far as their type allows."""

    def __init__(self, stage: Stage, victim: Node, during: str, patience: float | None = None) -> None:
        self._stage = stage
        self._victim = victim
        self._during = during
        self._patience = patience
        self._agreed = Load()  # has small messages, and no backlog
        if stage.agreed_load and stage.agreed_load.backlog:
            self._agreed = stage.agreed_load
        self._load: QueueLoad | None = None
        self._notes: tuple[Note, ...] = ()

    @property
    def traffic(self) -> UserTraffic:
        """Return the result, once the workload has ended."""
        return UserTraffic(self._load.workload.history if self._load else None, self._notes)

    @contextlib.contextmanager
    def at_risk(self) -> Iterator[None]:
        """Hold the backlog during a block that injects and heals a fault, and then account for every message."""
        with user_queues(self._stage) as reported:
            kinds = plan_load(self._stage, reported.queues).kinds
            replicated = [kind for kind in kinds if len(kind[0].queue.replicas.members) > 1]
            targets = self._choose_targets(replicated)
            self._notes = (*reported.notes, *self._list_coverage(replicated, targets))
            shares = self._divide_backlog(targets)
            if not shares:
                yield
                return

            with load_access(self._stage, [target.queue for target in targets]):
                load = QueueLoad(self._stage, [target for target, _ in shares], session="user queues")
                self._load = load
                self._stage.workloads.insert(0, self._stage.workloads.pop())  # the reports show the last one
                try:
                    self._fill(load, shares)
                    self._start_publishers(load)
                    yield
                    self._await_recovery(load)
                except Exception:  # any error is raised again, once the publishers have stopped
                    _abort(load)
                    raise
                load.collect(settle=self._allow_for_backlog(20))

    def await_further_messages(self, within: Budget) -> None:
        """While the victim is down, wait until each queue confirms a new message, or else note that one did not.

        A queue without a majority cannot. A wait for it would only prolong its outage, which counts as the stack's.
        """
        if self._load is None:
            return
        load = self._load
        stalled = [target for target in load.targets if _needs_for_majority(target, self._victim)]
        stalled_streams = {load.name_client(target, LIVE) for target in stalled}
        streams = [name for name in self._list_running(load) if name not in stalled_streams]
        if not await_further_confirms(load.workload, streams, 1, within) or stalled:
            text = f"messages that some of your queues confirm in the middle of {self._during}: they confirmed none"
            self._notes += (Note(NOT_TESTED, text),)

    def publish_on_each_side(self, sides: Sequence[Node]) -> None:
        """Leave messages in each mirrored queue through each of these brokers, so that a loss shows whichever wins."""
        if self._load is None:
            return
        mirrored = _list_mirrored(self._load)
        for number, node in enumerate(sides):
            role = f"{BACKLOG}.side.{number}"
            for target in mirrored:
                self._load.publish(
                    target, role, limit=MESSAGES_PER_SIDE, host=node.address, reconnect=False, timed=False
                )
            with contextlib.suppress(NoVerdict):  # a side that confirms nothing has nothing to lose
                self._load.await_backlog(mirrored, role, within=seconds(10))

    def _can_hold_backlog(self, target: Target) -> bool:
        time_to_fill_and_drain = 2 * self._agreed.backlog / MIN_FILL_RATE
        keeps_messages = outlasts_experiments(target.queue, extra=time_to_fill_and_drain)
        return keeps_messages and self._find_capacity(target) >= MIN_CAPACITY

    def _find_capacity(self, target: Target) -> float:
        return target.queue.capacity(self._agreed.message_size)

    def _choose_targets(self, kinds: Sequence[Sequence[Target]]) -> list[Target]:
        """Return a queue of each kind. The default exchange leads to it, so that no other queue fills with copies."""
        # The queues of a kind can differ in their limits, and even in whether these are in reach.
        suitable = [list(filter(self._can_hold_backlog, kind)) for kind in kinds]
        kinds = [kind for kind in suitable if kind]
        _, led = choose_victim(self._stage, kinds, self._victim)
        targets = []
        for kind in kinds:
            target = next((target for target in kind if target in led), kind[0])
            targets.append(replace(target, route=Route(DEFAULT_EXCHANGE, target.queue.name)))
        restart_expiry_timers(self._victim, targets)
        return targets

    def _list_coverage(self, kinds: Sequence[Sequence[Target]], targets: Sequence[Target]) -> list[Note]:
        tested = list_represented(targets)
        untested = [queue for queue in list_represented(kind[0] for kind in kinds) if queue not in tested]
        reason = "it deletes itself, or its TTL or length limit is too low for a backlog"
        notes = (
            Note(TESTED, f"one of its kind held a backlog during {self._during}", tuple(map(str, tested))),
            Note(NOT_TESTED, f"held no messages during {self._during}: {reason}", tuple(map(str, untested))),
        )
        return [note for note in notes if note.names]

    def _divide_backlog(self, targets: Sequence[Target]) -> list[tuple[Target, int]]:
        """Return each queue with its share. A test queue takes what does not fit of an agreed backlog."""
        total = self._agreed.backlog or USER_BACKLOG
        limits = [self._find_capacity(target) / 4 for target in targets]  # the rest is for the publishers
        counts = divide_within(total, limits)
        shares = list(zip(targets, counts, strict=True))
        if sum(counts) < self._agreed.backlog:
            shares.append((declare_test_queue(self._stage, self._victim), self._agreed.backlog - sum(counts)))
        return shares

    def _fill(self, load: QueueLoad, shares: Sequence[tuple[Target, int]]) -> None:
        size = self._agreed.message_size
        filled = [(target, count) for target, count in shares if count]  # a limit of 0 would mean none
        for target, count in filled:
            load.publish(target, BACKLOG, limit=count, window=100, body=size, patience=60, timed=False)
        load.await_backlog([target for target, _ in filled], within=self._allow_for_backlog(60))

        confirmed = sum(confirmed for confirmed, _ in load.workload.progress().values())
        if confirmed < self._agreed.backlog:
            raise NoVerdict(f"only {confirmed} of the agreed backlog of {self._agreed.backlog} messages were confirmed")
        if self._stage.load and self._stage.load.achieved:
            self._stage.load.achieved = replace(self._stage.load.achieved, backlog=confirmed)

    def _start_publishers(self, load: QueueLoad) -> None:
        most = min(MOST_PER_PUBLISHER, USER_TRAFFIC // len(load.targets))
        for target in load.targets:
            limit = int(min(most, self._find_capacity(target) / 2))
            rate = min(TRICKLE, limit / PUBLISHERS_LAST)
            patience = self._patience if target in _list_mirrored(load) else None
            load.publish(target, LIVE, rate=rate, limit=limit, window=10, patience=patience)
        streams = [load.name_client(target, LIVE) for target in load.targets]
        load.workload.await_progress(within=STARTED_WITHIN, deliveries=False, streams=streams)

    def _await_recovery(self, load: QueueLoad) -> None:
        """Let the mirrors catch up while the publishers run. If they do not, the history or the lease shows it."""
        if mirrored := _list_mirrored(load):
            await_synchronised(self._stage, {target.queue: target.queue.replicas for target in mirrored})
        before = load.workload.progress()

        def have_resumed() -> bool:
            current = load.workload.progress()
            return all(current[name] > before[name] for name in self._list_running(load))

        matches_in_time(have_resumed, bool, what="confirms from the user's queues", within=RESUMED_WITHIN, every=0.05)
        running = self._list_running(load)
        if ended := [str(target.queue) for target in load.targets if load.name_client(target, LIVE) not in running]:
            text = (
                f"its publisher's wait after {self._during}, which outlasted the messages that the queue has room for"
            )
            self._notes += (Note(NOT_TESTED, text, tuple(ended)),)
        load.stop_publishing(load.targets)

    def _list_running(self, load: QueueLoad) -> list[str]:
        """Return the slow publishers that have not reached their number of messages."""
        streams = load.workload.status()["streams"]
        names = [load.name_client(target, LIVE) for target in load.targets]
        return [name for name in names if streams[name]["alive"]]

    def _allow_for_backlog(self, base: float) -> Budget:
        return seconds(base + self._agreed.backlog / MIN_FILL_RATE)


def _abort(load: QueueLoad) -> None:
    """Account for the messages if possible, and stop the publishers in any case before their queues are purged."""
    with contextlib.suppress(Exception):  # a failure here must not hide the reason for the abort
        load.workload.stop(stream="*", within=1)
        load.collect(settle=seconds(5))
    load.end_session()


def _needs_for_majority(target: Target, broker: Node) -> bool:
    """Return whether this is a quorum queue or a stream that has no majority without the broker."""
    members = target.queue.replicas.members
    return target.queue.type != "classic" and len(members - {broker.name}) <= len(members) // 2


def _list_mirrored(load: QueueLoad) -> list[Target]:
    return [target for target in load.targets if target.queue.type == "classic"]
