"""Finds the start of a scenario on the timeline, and the interval in which each fault was in effect."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import takewhile

from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class FaultInterval:
    """When injection and healing began, and when the fault was confirmed gone. Missing times are the period's end."""

    title: str
    injected: float
    healed: float
    gone: float
    stops_cluster: bool = False
    """Whether a probe confirmed that the fault had stopped the cluster."""


def began_at(history: History, events: Sequence[Event]) -> float:
    """Return the time of the last ``scenario.begin`` or, without one, of whatever came first."""
    begins = [event.at for event in events if event.kind == "scenario.begin"]
    if begins:
        return max(begins)
    seen = [event.at for event in events]
    ran = history.window[1] > history.window[0]
    return min([*seen, history.window[0]] if ran else seen, default=0.0)


def find_fault_intervals(events: Sequence[Event], start: float, end: float = math.inf) -> list[FaultInterval]:
    """Return an interval for each injection since ``start``. A healed fault can be injected again."""
    changes = sorted((e for e in events if e.at >= start and e.kind.startswith("fault.")), key=lambda event: event.at)
    found = []
    for index, event in enumerate(changes):
        if event.kind == "fault.injected":
            later = (e for e in changes[index + 1 :] if e.subject == event.subject)
            own = list(takewhile(lambda e: e.kind != "fault.injected", later))
            gone = next((e.at for e in own if e.kind == "fault.gone"), end)
            healed = next((e.at for e in own if e.kind == "fault.healed"), gone)
            stops_cluster = any(change.data.get("stops_cluster") for change in own)
            interval = FaultInterval(
                title=event.subject, injected=event.at, healed=min(healed, gone), gone=gone, stops_cluster=stops_cluster
            )
            found.append(interval)
    return found
