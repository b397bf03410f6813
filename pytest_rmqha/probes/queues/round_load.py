"""Keeps the user's queues under load through one *round*, in which the broker that leads them, the *victim*, is killed.

1. Start live traffic on the victim's queues. The kill finds 1,000 unacknowledged deliveries, divided among them.
2. Wait for new leaders and for the health checks. The remaining brokers must then serve the publishers, and a *crowd*
   of new connections.
3. Stop the consumers, and leave a backlog in each queue before the victim restarts. A queue that is not served gets its
   backlog afterwards.
4. Wait for its replicas, and read everything back once the consumers have been away for ``ABSENCE`` seconds.

A length limit below 3,000 is exceeded. Delay and retry queues get their backlog only after the election: dead-lettering
is at-most-once by default, so the result would otherwise depend on chance.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import await_match, poll_until, seconds
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.queues.plan import ABSENCE, Target, limits_in_reach
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.probes.balancers.reaction import await_reaction
from pytest_rmqha.probes.events import find_last_injection
from pytest_rmqha.probes.queues.leader_loss import (
    EXPECTED_STATE,
    LED_WITHIN,
    UNAVAILABLE,
    Round,
    await_leaders,
    await_synchronised,
    choose_live_targets,
    read_queues_before_kill,
    require_leader,
)
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.scenarios.user_queues.declared_queues import collect_affected_queues, load_access
from pytest_rmqha.scenarios.user_queues.queue_load import QueueLoad
from pytest_rmqha.stack.cluster import Node
from pytest_rmqha.stack.dead_ends import find_unreplicated
from pytest_rmqha.workload.workload import Workload

CROWD = 24  # the new connections that are opened while the broker is down
CROWD_PREFIX = "crowd."  # of the names of those clients
SERVED_WITHIN = seconds(15)
DELIVERED_WITHIN = seconds(25)
CROWD_WITHIN = seconds(15)
BACKLOG_TAKES = 5.0  # seconds at most, in a queue that is available
LONGEST_SHARED_ROUND = 180.0  # seconds, with a companion that uses up its waits and a slow boot


@dataclass(frozen=True, kw_only=True)
class _Service:
    """What the remaining brokers did for clients while the victim was down."""

    has_confirms: bool
    crowd: int
    has_settled: bool


@dataclass(frozen=True, kw_only=True)
class Outage:
    """What happened while the victim was down."""

    led_after: Mapping[Queue, float | None]
    led_live: Sequence[Target]  # the targets with live traffic whose queues got a new leader
    service: _Service
    served: Sequence[Target]  # the targets that have got their backlog
    return_at: float  # when their consumers return


@contextlib.contextmanager
def start_round(stage: Stage, victim: Node, targets: Sequence[Target]) -> Iterator[RoundLoad]:
    """Put the victim's queues under load, and read their replicas. The load may use them within the block."""
    with load_access(stage, collect_affected_queues(targets)):
        yield RoundLoad(stage, victim, targets)


class RoundLoad:
    """The load of one round. Call ``require_leader``, ``observe_outage`` and ``read_back`` around the kill."""

    def __init__(self, stage: Stage, victim: Node, targets: Sequence[Target]) -> None:
        self._stage = stage
        self._victim = victim
        self._targets = targets
        self._lasting = [target for target in targets if not target.is_short_lived]
        self._live = choose_live_targets(stage, victim, self._lasting)
        self._load = _start_load(stage, victim, targets, self._live)
        self._replicas_before = read_queues_before_kill(victim, [*self._lasting, *self._live])
        self._unreplicated = find_unreplicated(victim, self._replicas_before)

    @property
    def may_share_kill(self) -> bool:
        """A companion can prolong the round, and no timer of a queue may run out because of it."""
        queues = collect_affected_queues(self._targets)
        return not any(limits_in_reach(queue, LONGEST_SHARED_ROUND) for queue in queues)

    def require_leader(self) -> None:
        """Raise NoVerdict unless the victim still leads the queues."""
        require_leader(self._victim, self._replicas_before)

    def observe_outage(self) -> Outage:
        """While the victim is down, wait for new leaders and watch the clients. Then leave a backlog."""
        stage = self._stage
        victim = self._victim
        unreplicated = self._unreplicated

        # A query for a queue that is down can hang, and must not delay the measurement of the others.
        watched = {*self._replicas_before, *_collect_replicated_dead_letter_queues(self._lasting)}
        led_after = await_leaders(stage, list(watched - unreplicated), victim, unreplicated)
        led_live = [target for target in self._live if led_after.get(target.queue) is not None]
        service = _observe_service(stage, self._load, led_live)
        if unreplicated:
            left = LED_WITHIN.minus(clock.now() - find_last_injection(stage.events).at)
            led_after |= await_leaders(stage, list(unreplicated), victim, unreplicated, within=left)

        self._load.stop()
        led = [target for target in self._lasting if led_after[target.queue] is not None]
        served = _leave_backlog(stage, self._load, led, victim, service)
        return_at = clock.now() + ABSENCE
        return Outage(led_after=led_after, led_live=led_live, service=service, served=served, return_at=return_at)

    def read_back(self, outage: Outage) -> Round:
        """Once the victim has returned, wait for its replicas and for the consumers, and read all messages back."""
        load = self._load
        service = outage.service

        behind = await_synchronised(self._stage, self._replicas_before)
        unserved = [target for target in self._lasting if target not in outage.served]
        are_available = not behind and service.crowd > 0
        _sit_out_absence(self._stage, load, outage.served, unserved, outage.return_at, are_available=are_available)
        history, outcomes = load.collect()
        if outage.led_live:
            history = load.omit_waits(history, [target for target in self._live if target not in outage.led_live])
        return Round(
            victim=str(self._victim),
            history=history,
            messages=tuple(outcome for outcome in outcomes if outcome.target in self._targets),
            led_after={queue: outage.led_after[queue] for queue in self._replicas_before},
            behind=behind,
            crowd=service.crowd,
            served_again=service.has_confirms,
            has_settled=service.has_settled,
            read_after=load.read_after,
        )


def _sit_out_absence(
    stage: Stage,
    load: QueueLoad,
    served: Sequence[Target],
    unserved: Sequence[Target],
    return_at: float,
    *,
    are_available: bool,
) -> None:
    """Let each backlog wait for ``ABSENCE`` seconds. The ``served`` queues have theirs, and the others get one now.

    The older backlogs must not age beyond ``return_at``. So the two periods overlap only if all queues
    ``are_available``, which means that a new backlog takes no time.
    """
    if not unserved:
        _await_consumers_return(stage, return_at)
        return

    def resume_served() -> None:
        if served:
            _await_consumers_return(stage, return_at)
        load.resume_consumers(served)

    overlaps = are_available and return_at - clock.now() >= BACKLOG_TAKES
    if not overlaps:
        resume_served()
    with contextlib.suppress(NoVerdict):  # the queue is then reported as untested, beside the failure
        load.leave_backlog(unserved)
    last_return_at = clock.now() + ABSENCE
    if overlaps:
        resume_served()
    _await_consumers_return(stage, last_return_at)


def _await_consumers_return(stage: Stage, return_at: float) -> None:
    with stage.timeline.waiting("the period without consumers"):
        await_match(clock.now, lambda now: now >= return_at, what="the consumers' return", within=seconds(ABSENCE + 10))


def _observe_service(stage: Stage, load: QueueLoad, live: Sequence[Target]) -> _Service:
    """Watch the clients of the ``live`` queues, which have new leaders, before and after the health checks react."""
    led_at = clock.now()
    has_resumed = bool(live) and load.is_served(live, SERVED_WITHIN, deliveries=False)
    if has_resumed:
        stage.sharing.during_fault()
    has_settled = await_reaction(stage, led_at)

    _start_crowd(load.workload)
    has_confirms = has_resumed and load.is_served(live, SERVED_WITHIN, deliveries=False)
    crowd = _await_crowd(stage, load.workload)
    if has_confirms:
        # Only wait for the consumers. Their delay is judged from the history.
        load.is_served(live, DELIVERED_WITHIN, deliveries=True)
    return _Service(has_confirms=has_confirms, crowd=crowd, has_settled=has_settled)


def _leave_backlog(
    stage: Stage, load: QueueLoad, led: Sequence[Target], victim: Node, service: _Service
) -> Sequence[Target]:
    """Leave the backlog to which the victim returns in the queues that are ``led``. Return those that have got one."""
    if led and service.crowd == 0:
        # G5 reports the entry point. The queues still need a backlog, because an empty mirror counts as synchronised.
        survivor = stage.cluster.any_answering(excluded=(victim,))
        load.leave_backlog(led, host=survivor.address)
        return led
    if service.has_confirms:
        load.leave_backlog(led)
        return led
    return ()


def _start_load(stage: Stage, victim: Node, targets: Sequence[Target], live: Sequence[Target]) -> QueueLoad:
    """Leave a backlog in the short-lived targets, and start the traffic on the ``live`` ones."""
    all_targets = list(dict.fromkeys([*targets, *live]))
    stage.aim_ordinary_clients(victim)
    load = QueueLoad(stage, all_targets)
    load.leave_backlog([target for target in targets if target.is_short_lived])
    load.start(live, victim)
    load.workload.require_messages_at_risk()
    return load


def _collect_replicated_dead_letter_queues(targets: Sequence[Target]) -> set[Queue]:
    queues: set[Queue] = set()
    for target in targets:
        queues.update(queue for queue in target.dead_letter_queues if len(queue.replicas.members) > 1)
    return queues


def _start_crowd(workload: Workload) -> None:
    for number in range(CROWD):
        workload.idle(f"{CROWD_PREFIX}{number}")


def _await_crowd(stage: Stage, workload: Workload) -> int:
    """Return how many of the new clients are connected, once all are or the time is up."""
    with stage.timeline.waiting("new clients to be served"):
        return poll_until(
            lambda: _count_connected(workload),
            lambda count: count == CROWD,
            what=EXPECTED_STATE,
            within=CROWD_WITHIN,
            ignore=UNAVAILABLE,
        )


def _count_connected(workload: Workload) -> int:
    roles = workload.status()["roles"]
    connected = [name for name, role in roles.items() if name.startswith(CROWD_PREFIX) and role["connected"]]
    return len(connected)
