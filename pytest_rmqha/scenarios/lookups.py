"""Finds streams in a history, and events on a timeline."""

from __future__ import annotations

import math
from collections.abc import Iterable

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.workload.history import History, Stream


def find_stream(history: History, name: str) -> Stream:
    """Return the stream of this name, which must exist."""
    return next(stream for stream in history.streams if stream.name == name)


def count_confirmed(history: History, *names: str) -> dict[str, int]:
    """Return the number of confirmed messages for each of the named streams that the history has."""
    return {stream.name: stream.confirmed.count() for stream in history.streams if stream.name in names}


def find_event(events: Iterable[Event], kind: str) -> Event:
    """Return the first event of a kind, such as "fault.injected". There must be one."""
    return next(event for event in events if event.kind == kind)


def read_end_time(event: Event) -> float:
    """Return when an injection or a heal was complete. The time of its event is when it began."""
    return event.ended


def list_client_events(events: Iterable[Event], text: str, *, since: float = -math.inf) -> list[Event]:
    """Return the events after ``since`` in which a load client reported ``text``, which is a ``ClientEventKind``."""
    return [event for event in events if event.kind == EventKind.CLIENT and event.text == text and event.at > since]


def find_clients(events: Iterable[Event], text: str, *, since: float = -math.inf) -> set[str]:
    """Return the names of the load clients that reported ``text`` after ``since``."""
    return {event.subject for event in list_client_events(events, text, since=since)}


def list_events(events: Iterable[Event], kind: str) -> list[Event]:
    """Return the events of one kind, in their order."""
    return [event for event in events if event.kind == kind]


def find_last_event(events: Iterable[Event], kind: str) -> Event:
    """Return the latest event of this kind. There must be one."""
    return max(list_events(events, kind), key=lambda event: event.at)
