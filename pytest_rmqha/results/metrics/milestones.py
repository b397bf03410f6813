"""Finds the milestones that followed each fault, such as "new leader", "client reconnected" and "first confirm".

A *gap* is a time in which one client got no confirm or delivery. The *stalls* of a fault are the longest gaps that it
caused. Every milestone is an event on the timeline or the end of a stall; none is guessed. Those that a stalled client
waited for divide the outage into phases (see phases.py).
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import zip_longest

from pytest_rmqha.base.timeline import UNANSWERED, Event, EventKind
from pytest_rmqha.results.metrics.events import (
    find_first,
    is_backend_down,
    is_cut_off,
    is_first_confirm,
    is_first_delivery,
    is_peer_down,
    is_peer_up,
    is_reconnect,
    is_vip_taken,
)
from pytest_rmqha.results.metrics.gaps import (
    closed_gaps,
    is_last_wait,
    is_open,
    measure_refusal_until_repair,
    measure_wait_until_repair,
)
from pytest_rmqha.results.metrics.phases import Milestone, MilestoneKind, OutageMilestones, RestartTimes, StallInterval
from pytest_rmqha.workload.fault_intervals import FaultInterval, began_at, find_fault_intervals
from pytest_rmqha.workload.history import History, TrafficGap, TrafficKind

WATCHED = (EventKind.BACKEND, EventKind.VIP, EventKind.PEER)
"""The kinds of event that come from a watcher."""
SIGNS_OF_RUNNING_BROKER = (
    MilestoneKind.NEW_LEADER,
    MilestoneKind.PUBLISHER_RECONNECTED,
    MilestoneKind.CONSUMER_RECONNECTED,
    MilestoneKind.FIRST_CONFIRM,
    MilestoneKind.FIRST_DELIVERY,
)
"""The milestones that prove that a broker is running."""


@dataclass(frozen=True)
class _Observation:
    """A milestone at a monotonic time, before it is made relative to its fault."""

    kind: MilestoneKind
    at: float
    detail: str
    ends_phase: bool = True
    """False if it is only listed, because no client waited for it."""


@dataclass(frozen=True)
class _WatchedSubject:
    """Something whose state a watcher reports, such as one VIP on one balancer."""

    kind: str
    subject: str
    member: str


def outages(history: History, events: Sequence[Event]) -> tuple[OutageMilestones, ...]:
    """Return an outage for each fault that was injected since the scenario began.

    The client milestones are those of the clients that stalled longest, so an unaffected client cannot shorten an
    outage. The time of a new leader comes from the broker logs, or else from the scenario's own observation (an upper
    bound). Changes after the fault was gone and the clients had recovered are ignored.
    """
    start = began_at(history, events)
    recent_events = [event for event in changes(events) if event.at >= start]
    faults = find_fault_intervals(events, start)

    fault_outages = []
    for fault, next_fault in zip_longest(faults, faults[1:]):
        if fault.is_partial:  # a figure would claim that this fault was tested
            continue
        finder = _MilestoneFinder(
            history=history,
            events=recent_events,
            fault=fault,
            stalls=_find_stalls(history, faults, fault),
            next_injection=next_fault.injected if next_fault else math.inf,
        )
        fault_outages.append(finder.build_outage())
    return tuple(fault_outages)


def changes(events: Iterable[Event]) -> list[Event]:
    """Return the events in order of time, without the states that a watcher repeats after an interruption."""
    last_states: dict[_WatchedSubject, str] = {}
    kept = []
    for event in sorted(events, key=lambda event: event.at):
        state = _read_state(event)
        if event.kind in WATCHED and state != UNANSWERED:
            watched = _WatchedSubject(event.kind, event.subject, member=str(event.data.get("member", "")))
            if last_states.get(watched) == state:
                continue
            last_states[watched] = state
        kept.append(event)
    return kept


def _read_state(event: Event) -> str:
    """Return the state that a watcher reported. The watchers store it in different fields."""
    return str(event.data.get("state") or event.text or event.data.get("held"))


def _find_stalls(history: History, faults: Sequence[FaultInterval], fault: FaultInterval) -> list[TrafficGap]:
    """Return the longest gap of a publisher and of a consumer, or only the longer one if they do not overlap."""
    stalls = []
    for kind in TrafficKind:
        gaps = [gap for gap in closed_gaps(history, kind) if _find_cause(gap, faults) is fault]
        if gaps:
            stalls.append(max(gaps, key=lambda gap: gap.seconds))

    if len(stalls) == 2:
        publisher, consumer = stalls
        overlap = max(publisher.start, consumer.start) <= min(publisher.end, consumer.end)
        if not overlap:
            return [max(stalls, key=lambda gap: gap.seconds)]
    return stalls


def _find_cause(gap: TrafficGap, faults: Sequence[FaultInterval]) -> FaultInterval | None:
    """Return the fault that was injected nearest to the gap's start, among those injected before its end."""
    candidates = [fault for fault in faults if fault.injected < gap.end]
    return min(candidates, key=lambda fault: abs(fault.injected - gap.start), default=None)


class _MilestoneFinder:
    """Finds the milestones of one fault, given the ``stalls`` that it caused."""

    def __init__(
        self,
        *,
        history: History,
        events: Sequence[Event],
        fault: FaultInterval,
        stalls: Sequence[TrafficGap],
        next_injection: float,
    ) -> None:
        self._history = history
        self._fault = fault
        self._stalls = stalls

        stalls_by_kind = {stall.kind: stall for stall in stalls}
        self._publisher_stall = stalls_by_kind.get(TrafficKind.PUBLISH)
        self._consumer_stall = stalls_by_kind.get(TrafficKind.DELIVER)

        # Recovery is complete when the fault is gone or the next one begins, and every stall has ended.
        fault_end = min(fault.gone, next_injection)
        stall_ends = [stall.end for stall in stalls]
        recovered_at = max([fault_end, *stall_ends])
        self._events_until_gone = [event for event in events if fault.injected < event.at <= fault.gone]
        self._events_until_recovery = [event for event in events if fault.injected < event.at <= recovered_at]
        self._events_until_next_fault = [event for event in events if fault.injected < event.at < next_injection]

    def build_outage(self) -> OutageMilestones:
        fault = self._fault
        observations = [
            *self._observe_fault(),
            *self._observe_stack(),
            *self._observe_healing(),
            *self._observe_cut_off(),
            *self._observe_publisher(),
            *self._observe_consumer(),
        ]
        observations.sort(key=lambda observation: observation.at)

        milestones = []
        for observation in observations:
            milestone = Milestone(
                kind=observation.kind,
                after=observation.at - fault.injected,
                detail=observation.detail,
                ends_phase=observation.ends_phase and self._is_waited_for(observation, observations),
            )
            milestones.append(milestone)

        return OutageMilestones(
            fault=fault.title,
            struck=fault.injected,
            milestones=tuple(milestones),
            stall=self._measure_stall(),
            restart=_find_restart(fault, milestones) if fault.stops_cluster else None,
            is_combined=fault.is_combined,
            waited_until_repair=measure_wait_until_repair(self._history, fault),
            refused_until_repair=measure_refusal_until_repair(self._history, fault),
        )

    def _measure_stall(self) -> StallInterval | None:
        """Return the start and end of the longest stall, in seconds after the injection.

        A stall begins with the client's last confirm or delivery, which can be just before the injection.
        """
        if not self._stalls:
            return None
        longest = max(self._stalls, key=lambda stall: stall.seconds)
        return StallInterval(longest.start - self._fault.injected, longest.end - self._fault.injected)

    def _is_waited_for(self, observation: _Observation, observations: Sequence[_Observation]) -> bool:
        """Return whether a stalled client waited for this. Only a reconnecting one waits for HAProxy or the VIP.

        The publisher is considered until it has recovered, and then the consumer.
        """
        if observation.kind not in (MilestoneKind.BACKEND_DOWN, MilestoneKind.VIP_MOVED):
            return True
        if self._publisher_stall and observation.at <= self._publisher_stall.end:
            reconnected = MilestoneKind.PUBLISHER_RECONNECTED
        else:
            reconnected = MilestoneKind.CONSUMER_RECONNECTED
        return any(other.kind is reconnected and other.at >= observation.at for other in observations)

    def _observe_fault(self) -> Iterator[_Observation]:
        fault = self._fault
        probe = find_first(
            self._events_until_gone, lambda event: event.kind == EventKind.FAULT_SEEN and event.subject == fault.title
        )
        if probe:
            yield _Observation(MilestoneKind.FAULT_SEEN, probe.at, fault.title, ends_phase=False)
        # The time of a step that never happened is infinite.
        if math.isfinite(fault.healed):
            yield _Observation(MilestoneKind.FAULT_HEALED, fault.healed, fault.title)
        if math.isfinite(fault.gone):
            yield _Observation(MilestoneKind.FAULT_GONE, fault.gone, fault.title)

    def _observe_stack(self) -> Iterator[_Observation]:
        """Yield the first reaction of the brokers, of HAProxy and of keepalived."""
        if peer := find_first(self._events_until_recovery, is_peer_down):
            # The subject is OBSERVER/PEER.
            yield _Observation(MilestoneKind.PEER_LOST, peer.at, peer.subject.replace("/", " lost "))
        yield from self._observe_elections()
        if backend := find_first(self._events_until_recovery, is_backend_down):
            yield _Observation(MilestoneKind.BACKEND_DOWN, backend.at, backend.subject)
        if vip := find_first(self._events_until_recovery, is_vip_taken):
            holder = vip.data.get("member", "?")
            yield _Observation(MilestoneKind.VIP_MOVED, vip.at, f"{vip.subject} to {holder}")

    def _observe_elections(self) -> Iterator[_Observation]:
        """Yield the first new leader of each queue. It ends a phase unless only other queues stalled."""
        first_elections: dict[str, Event] = {}
        for event in self._events_until_recovery:
            if event.kind == EventKind.LEADER:
                first_elections.setdefault(event.subject, event)

        stalled_queues = self._find_stalled_queues()
        for queue, election in first_elections.items():
            yield _Observation(
                kind=MilestoneKind.NEW_LEADER,
                at=election.at,
                detail=f"{queue} on {election.text}",
                ends_phase=not stalled_queues or queue in stalled_queues,
            )

    def _find_stalled_queues(self) -> set[str]:
        of_publishers = {stream.name: stream.queue for stream in self._history.streams}
        # A consumer of the standard workload is named after its queue.
        of_consumers = {f"c.{queue}": queue for queue in of_publishers.values()}
        queues = of_publishers | of_consumers
        return {queues[stall.role] for stall in self._stalls if stall.role in queues}

    def _observe_healing(self) -> Iterator[_Observation]:
        """Yield the last signs that the stack was healing. Clients often return before the probe confirms the heal."""
        if not self._stalls:
            return
        since = self._fault.healed
        served_again_at = max(stall.end for stall in self._stalls)
        until = min(self._fault.gone, served_again_at)

        rejoins = [event for event in self._events_until_recovery if is_peer_up(event) and since < event.at < until]
        if rejoins:
            yield _Observation(MilestoneKind.PEER_BACK, rejoins[-1].at, rejoins[-1].subject)

        stalled_roles = {stall.role for stall in self._stalls}
        attempts = [attempt for attempt in self._history.connects if since < attempt.at < until]
        failures = [attempt for attempt in attempts if attempt.role in stalled_roles and not attempt.ok]
        if failures:
            last_failure = max(failures, key=lambda attempt: attempt.at)
            yield _Observation(MilestoneKind.LAST_REFUSAL, last_failure.at, last_failure.role)

    def _observe_cut_off(self) -> Iterator[_Observation]:
        """Yield when the stalled client noticed the fault or, without a stall, when any client did."""
        events = self._events_until_recovery
        stall = self._publisher_stall or self._consumer_stall
        if stall:
            events = [event for event in events if event.subject == stall.role]
        if cut_off := find_first(events, is_cut_off):
            yield _Observation(MilestoneKind.CLIENT_CUT_OFF, cut_off.at, cut_off.subject)

    def _observe_publisher(self) -> Iterator[_Observation]:
        """Yield when the stalled publisher reconnected and, if its stall ended, when it got a confirm again."""
        stall = self._publisher_stall
        if stall is None:
            yield from self._observe_without_stall(MilestoneKind.PUBLISHER_RECONNECTED, is_reconnect)
            yield from self._observe_without_stall(MilestoneKind.FIRST_CONFIRM, is_first_confirm)
            return

        yield from self._observe_last_reconnect(MilestoneKind.PUBLISHER_RECONNECTED, stall)
        if not is_open(self._history, stall):
            yield _Observation(MilestoneKind.FIRST_CONFIRM, stall.end, stall.role)

    def _observe_consumer(self) -> Iterator[_Observation]:
        """Yield when the stalled consumer reconnected, and when it got a delivery or stopped waiting for one."""
        stall = self._consumer_stall
        if stall is None:
            yield from self._observe_without_stall(MilestoneKind.FIRST_DELIVERY, is_first_delivery)
            return

        yield from self._observe_last_reconnect(MilestoneKind.CONSUMER_RECONNECTED, stall)
        if is_last_wait(self._history, stall):
            yield _Observation(MilestoneKind.DRAIN_ENDED, stall.end, stall.role)
        elif not is_open(self._history, stall):
            yield _Observation(MilestoneKind.FIRST_DELIVERY, stall.end, stall.role)

    def _observe_last_reconnect(self, kind: MilestoneKind, stall: TrafficGap) -> Iterator[_Observation]:
        during_stall = [event for event in self._events_until_recovery if stall.start < event.at <= stall.end]
        reconnects = [event for event in during_stall if is_reconnect(event) and event.subject == stall.role]
        if reconnects:
            yield _Observation(kind, reconnects[-1].at, stall.role)

    def _observe_without_stall(self, kind: MilestoneKind, matches: Callable[[Event], bool]) -> Iterator[_Observation]:
        """Yield the first matching event of any client. It is listed, but no client waited for it."""
        if event := find_first(self._events_until_next_fault, matches):
            yield _Observation(kind, event.at, event.subject, ends_phase=False)


def _find_restart(fault: FaultInterval, milestones: Sequence[Milestone]) -> RestartTimes:
    """Return when a stopped cluster was started, and when it ran again.

    It runs once a broker has served a client or a queue, and the peers that clients waited for are back.
    """
    started = fault.healed - fault.injected
    gone = fault.gone - fault.injected
    waited_for = [milestone for milestone in milestones if milestone.ends_phase]
    while_starting = [milestone for milestone in waited_for if started < milestone.after < gone]
    signs_of_life = [milestone.after for milestone in while_starting if milestone.kind in SIGNS_OF_RUNNING_BROKER]
    rejoins = [milestone.after for milestone in while_starting if milestone.kind is MilestoneKind.PEER_BACK]
    first_sign = min(signs_of_life, default=gone)
    return RestartTimes(started, running=max([first_sign, *rejoins]))
