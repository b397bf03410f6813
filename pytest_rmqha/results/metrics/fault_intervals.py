"""Finds the start of a scenario on the timeline, and the interval in which each fault was in effect."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class FaultInterval:
    """When injection and healing began, and when the fault was confirmed gone. Missing times are the period's end."""

    title: str
    injected: float
    healed: float
    gone: float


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
    open_: dict[str, dict[str, float]] = {}
    done: list[FaultInterval] = []

    def close(title: str) -> None:
        times = open_.pop(title, None)
        if times is not None:
            gone = times.get("gone", end)
            done.append(FaultInterval(title, times["injected"], min(times.get("healed", gone), gone), gone))

    for event in sorted((event for event in events if event.at >= start), key=lambda event: event.at):
        if event.kind == "fault.injected":
            close(event.subject)
            open_[event.subject] = {"injected": event.at}
        elif event.kind in ("fault.healed", "fault.gone") and event.subject in open_:
            open_[event.subject].setdefault(event.kind.removeprefix("fault."), event.at)
            if event.kind == "fault.gone":
                close(event.subject)
    for title in list(open_):
        close(title)
    return sorted(done, key=lambda interval: interval.injected)
