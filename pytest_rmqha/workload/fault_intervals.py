"""Finds the start of a scenario on the timeline, and the interval in which each fault was in effect."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.workload.history import History, Interval


@dataclass(frozen=True)
class FaultInterval:
    """When injection and healing began, and when the fault was confirmed gone. Missing times are the period's end."""

    title: str
    injected: float
    healed: float
    gone: float
    stops_cluster: bool = False
    """Whether a probe confirmed that the fault had stopped the cluster."""
    is_combined: bool = False
    """Whether the fault consists of several failures."""
    is_partial: bool = False
    """Whether the injection failed. It may have disturbed the stack, but not as the title says."""


def began_at(history: History, events: Sequence[Event]) -> float:
    """Return the time of the last ``scenario.begin`` or, without one, of whatever came first."""
    begins = [event.at for event in events if event.kind == EventKind.SCENARIO_BEGIN]
    if begins:
        return max(begins)

    times = [event.at for event in events]
    workload_start, workload_end = history.window
    if workload_end > workload_start:
        times.append(workload_start)
    return min(times, default=0.0)


def find_fault_intervals(events: Sequence[Event], start: float, end: float = math.inf) -> list[FaultInterval]:
    """Return an interval for each injection since ``start``. A healed fault can be injected again."""
    fault_events = [event for event in events if event.at >= start and event.kind.startswith("fault.")]
    fault_events.sort(key=lambda event: event.at)

    intervals = []
    for index, event in enumerate(fault_events):
        if event.kind == EventKind.FAULT_INJECTED:
            intervals.append(_build_interval(event, fault_events[index + 1 :], end))
    return intervals


def list_faults_since(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the scenario's faults that were in effect after ``start``, or all if the workload began too late."""
    faults = find_fault_intervals(events, began_at(History(()), events))
    intervals = []
    for index, fault in enumerate(faults):
        # One heal ends every earlier injection of the same fault.
        healed = min(later.healed for later in faults[index:] if later.title == fault.title)
        intervals.append(Interval(name=fault.title, kind="fault", start=fault.injected, end=healed))
    later_intervals = [interval for interval in intervals if interval.end > start]
    return tuple(later_intervals or intervals)


def list_disturbances(events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the scenario's faults until they were gone, and the other changes that it has declared."""
    start = began_at(History(()), events)
    intervals = []
    for fault in find_fault_intervals(events, start):
        intervals.append(Interval(name=fault.title, kind="fault", start=fault.injected, end=fault.gone))
    for event in events:
        if event.at >= start and event.data.get("begins_disturbance"):
            intervals.append(Interval(name=event.subject, kind="fault", start=event.at, end=math.inf))
    return tuple(intervals)


def list_cluster_changes(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the moments since ``start`` at which a broker came or went, or a queue got a new leader."""
    changes = [event for event in events if event.at >= start and event.kind in (EventKind.PEER, EventKind.LEADER)]
    return tuple(Interval(name=event.subject, kind="fault", start=event.at, end=event.at) for event in changes)


def list_grace_periods(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the waits for brokers that had to be killed, in the stops of the whole cluster since ``start``.

    Other stops are left out, because the remaining brokers must serve the clients while one hangs.
    """
    cluster_stops = [fault for fault in find_fault_intervals(events, start) if fault.stops_cluster]
    forced_stops = [event for event in events if event.kind == EventKind.FORCED_STOP]
    periods = []
    for event in forced_stops:
        if any(fault.injected <= event.at < fault.healed for fault in cluster_stops):
            periods.append(Interval(name=event.subject, kind="fault", start=event.at, end=event.ended))
    return tuple(periods)


def _build_interval(injection: Event, later_events: Sequence[Event], end: float) -> FaultInterval:
    of_same_fault = (event for event in later_events if event.subject == injection.subject)
    of_this_injection = list(takewhile(lambda event: event.kind != EventKind.FAULT_INJECTED, of_same_fault))
    gone = _find_time(of_this_injection, EventKind.FAULT_GONE, default=end)
    healed = _find_time(of_this_injection, EventKind.FAULT_HEALED, default=gone)
    return FaultInterval(
        title=injection.subject,
        injected=injection.at,
        healed=min(healed, gone),
        gone=gone,
        stops_cluster=any(event.data.get("stops_cluster") for event in of_this_injection),
        is_combined=any(event.data.get("is_combined") for event in of_this_injection),
        is_partial=bool(injection.data.get("is_partial")),
    )


def _find_time(events: Sequence[Event], kind: EventKind, *, default: float) -> float:
    for event in events:
        if event.kind == kind:
            return event.at
    return default
