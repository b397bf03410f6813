"""Looks up the events that a scenario has left on the timeline."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pytest_rmqha.base import clock
from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.scenarios.lookups import find_last_event, list_events


def list_down_events(events: Iterable[Event]) -> list[Event]:
    """Return the events in which a balancer marked a server DOWN."""
    return [event for event in list_events(events, EventKind.BACKEND) if event.data.get("state") == "DOWN"]


def find_injection_time(events: Iterable[Event]) -> float:
    """Return when the scenario's first fault was injected."""
    return next(event.at for event in events if event.kind == EventKind.FAULT_INJECTED)


def find_last_injection(events: Iterable[Event]) -> Event:
    """Return the injection of the latest fault."""
    return find_last_event(events, EventKind.FAULT_INJECTED)


def require_graceful_stops(events: Iterable[Event]) -> None:
    """Raise NoVerdict if a broker had to be killed. Call this after the checks, so that it hides no failure."""
    if forced_stops := list_events(events, EventKind.FORCED_STOP):
        first = forced_stops[0]
        raise NoVerdict(f"a graceful stop was not tested: {first.subject} {first.text}. See its log for the cause")


def seconds_since_heal(events: Sequence[Event]) -> float:
    """Return the seconds since the last heal was complete."""
    healed_at = max(heal.ended for heal in list_events(events, EventKind.FAULT_HEALED))
    return clock.now() - healed_at
