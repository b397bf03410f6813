"""Reads from the timeline how often and how fast the VIP has moved."""

from __future__ import annotations

import dataclasses
import math

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.checkers.availability.vip import find_slow_balancer, interruptions, stretches
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.probes.vip.vip_members import find_instances
from pytest_rmqha.scenarios.lookups import find_event, list_events
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.workload.history import Connect, History

WATCHER_DELAY = 1.0  # seconds by which clients may notice a move of the VIP before the timeline does


def has_preempted(stage: Stage, old: Balancer) -> bool:
    """Return whether a balancer that is configured to preempt has taken the VIP back after its fault was healed."""
    instance = find_instances(stage, stage.vip).get(old)
    may_preempt = instance is not None and not instance.never_preempts
    return may_preempt and takeover_time(stage, old, _find_heal_time(stage)) < math.inf


def list_risks_of_taking_vip_back(stage: Stage, old: Balancer) -> list[Note]:
    """Return a known risk if the balancer has preempted."""
    text = "a balancer that returns takes the VIP back, which interrupts clients a second time (G8 fails on a copy)"
    return [Note(KNOWN_RISK, text, (str(old),))] if has_preempted(stage, old) else []


def omit_fail_back(stage: Stage, history: History, old: Balancer) -> History:
    """Return the history without the waits that a fail-back has caused. G8 judges it, but does not run on servers."""
    if not stage.is_disposable or not has_preempted(stage, old):
        return history
    healed_at = _find_heal_time(stage)
    taken_back_at = takeover_time(stage, old, healed_at) - WATCHER_DELAY
    began, _ = history.window
    end = max(healed_at, taken_back_at)
    earlier = history.during(began, end)
    return dataclasses.replace(earlier, connects=(*earlier.connects, *list_attempts_to_recover(history, end)))


def list_attempts_to_recover(history: History, since: float) -> list[Connect]:
    """Return the further attempts of each client that was unable to connect at this time, up to its first success.

    Without them, its wait would count as endless.
    """
    is_waiting: dict[str, bool] = {}
    attempts = []
    for attempt in sorted(history.connects, key=lambda connect: connect.at):
        if attempt.at < since:
            is_waiting[attempt.role] = not attempt.ok
        elif is_waiting.get(attempt.role):
            attempts.append(attempt)
            is_waiting[attempt.role] = not attempt.ok
    return attempts


def _find_heal_time(stage: Stage) -> float:
    return min((event.at for event in stage.events if event.kind == EventKind.FAULT_HEALED), default=math.inf)


@dataclasses.dataclass(frozen=True, kw_only=True)
class VipFailover:
    """What the timeline shows of a failover of the VIP."""

    events: tuple[Event, ...]
    window: tuple[float, float]  # the start and end of the scenario
    moves: int  # of the VIP, without an expected preemption
    took: float  # seconds from the fault until another balancer held the VIP
    old_holder: Balancer
    slow_host: str  # the balancer that contributed more to that time
    successors: tuple[str, ...] = ()  # the standbys that took the VIP before the fault was healed
    has_old_holder_returned: bool = False  # it took the VIP back, other than by an expected preemption


def measure_failover(stage: Stage, old_holder: Balancer) -> VipFailover:
    """Return how often and how fast the VIP has moved since the fault of its holder."""
    window = (stage.started, clock.now())
    events = tuple(stage.timeline.events)
    moves = stage.count_vip_moves()
    healed_at = _find_heal_time(stage)
    expected_back_at = math.inf
    if has_preempted(stage, old_holder):  # that move is for G8 to judge
        moves -= 1
        expected_back_at = healed_at

    injected_at = find_event(stage.events, EventKind.FAULT_INJECTED).at
    standbys = [balancer for balancer in stage.balancers if balancer != old_holder]
    new_holder = min(standbys, key=lambda standby: takeover_time(stage, standby, injected_at))
    successors = [standby for standby in standbys if takeover_time(stage, standby, injected_at) < healed_at]
    return VipFailover(
        events=events,
        window=window,
        moves=moves,
        took=takeover_time(stage, new_holder, injected_at) - injected_at,
        old_holder=old_holder,
        slow_host=find_slow_balancer(stage.events, stage.vip.address, old_holder.service, new_holder.service),
        successors=tuple(map(str, successors)),
        has_old_holder_returned=takeover_time(stage, old_holder, injected_at) < expected_back_at,
    )


def count_interruptions(stage: Stage, window: tuple[float, float]) -> int:
    return interruptions(stretches(tuple(stage.timeline.events), stage.vip.address, window))


def takeover_time(stage: Stage, balancer: Balancer, since: float) -> float:
    """Return when the balancer was first seen holding the VIP after ``since``, or infinity."""
    earliest = math.inf
    for event in list_events(stage.events, EventKind.VIP):
        is_holder = event.data.get("member") == str(balancer) and event.data.get("held")
        if is_holder and event.subject == stage.vip.address and event.at > since:
            earliest = min(earliest, event.at)
    return earliest
