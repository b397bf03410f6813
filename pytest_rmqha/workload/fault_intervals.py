"""Reads from the timeline when each fault was in effect, so that a history can show that it covered them."""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Sequence

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.workload.history import Interval


def list_faults_since(start: float, events: Sequence[Event]) -> tuple[Interval, ...]:
    """Return the scenario's faults that were in effect after ``start``, or all if the workload began too late."""
    faults = _list_scenario_faults(events)
    later_faults = [fault for fault in faults if fault.end > start]
    return tuple(later_faults or faults)


def _list_scenario_faults(events: Sequence[Event]) -> list[Interval]:
    """Return the faults of the latest scenario. One that has not been healed lasts forever."""
    faults: list[Interval] = []
    for event in events:
        if event.kind == EventKind.SCENARIO_BEGIN:
            faults = []
        elif event.kind == EventKind.FAULT_INJECTED:
            faults.append(Interval(name=event.subject, kind="fault", start=event.at, end=math.inf))
        elif event.kind == EventKind.FAULT_HEALED:
            faults = [_apply_heal(fault, event) for fault in faults]
    return faults


def _apply_heal(fault: Interval, heal: Event) -> Interval:
    """End the fault at the time of the heal, unless it is another fault or has ended already."""
    if fault.name == heal.subject and heal.at < fault.end:
        return dataclasses.replace(fault, end=heal.at)
    return fault
