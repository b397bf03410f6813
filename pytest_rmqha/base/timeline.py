"""The timeline records every event of a run on one clock: faults, elections, VIP moves, client outages and waits."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from types import MappingProxyType
from typing import IO

from pytest_rmqha.base import clock
from pytest_rmqha.base.masking.known import masked_data

JOURNAL = "timeline.partial.jsonl"


class EventKind(StrEnum):
    """The built-in kinds of event. Any other string is a valid kind too, so a user's watcher may add its own."""

    SCENARIO_BEGIN = "scenario.begin"
    SCENARIO_END = "scenario.end"
    FAULT_INJECTED = "fault.injected"
    """An injection has begun. It may have failed, so this is no evidence that the fault took effect."""
    FAULT_SEEN = "fault.seen"
    """A probe has confirmed that the fault is in effect."""
    FAULT_HEALED = "fault.healed"
    FAULT_GONE = "fault.gone"
    """A probe has confirmed the recovery."""
    FORCED_STOP = "forced_stop"
    """A broker was killed because it did not shut down. The event lasts from SIGTERM to SIGKILL."""
    LEADER = "leader"
    """A queue has a new leader."""
    PEER = "peer"
    """A broker has logged another as up or down."""
    VIP = "vip"
    """A balancer has taken or released a VIP."""
    BACKEND = "backend"
    """HAProxy has changed the state of a server."""
    CHECK = "check"
    """keepalived has logged a new result of a ``vrrp_script``."""
    CLIENT = "client"
    WAIT_BEGIN = "wait.begin"
    WAIT_END = "wait.end"
    BOOT = "boot"
    NOTE = "note"


STATE_KINDS = (EventKind.VIP, EventKind.BACKEND)
"""The kinds of event that watchers record only when a state changes."""
UNANSWERED = "unanswered"
"""The state that a watcher records while the member that it watches does not answer."""
BRING_UP = "bring-up:"
STEADY_STATE = "steady state"
PHASE_PREFIXES = (BRING_UP, STEADY_STATE)
"""A wait whose label has one of these prefixes is a phase of the run. Stored timelines have them too."""


@dataclass(frozen=True)
class Event:
    """One event. ``at`` is in monotonic seconds; ``data`` is read-only and should be serialisable as JSON."""

    at: float
    kind: str
    subject: str
    text: str = ""
    data: Mapping[str, object] = field(default_factory=dict)

    def __post_init__(self) -> None:
        object.__setattr__(self, "data", MappingProxyType(dict(self.data)))

    @property
    def ended(self) -> float:
        """When an injection or a heal was complete. ``at`` is when it began."""
        duration = float(str(self.data.get("took", 0)))
        return self.at + duration

    def as_json(self) -> str:
        """Return the event as one line of JSON. Values that JSON cannot represent are converted with ``str()``."""
        record = {
            "at": self.at,
            "utc": clock.utc(self.at).isoformat(timespec="milliseconds"),
            "kind": self.kind,
            "subject": self.subject,
            "text": masked_data(self.text),
            "data": masked_data(self.data),
        }
        return json.dumps(record, default=str, ensure_ascii=False)


class Timeline:
    """An append-only, thread-safe event log. Events are returned in order of time, not of arrival."""

    def __init__(self) -> None:
        self._events: list[Event] = []
        self._lock = threading.Lock()
        self._wait_numbers = itertools.count(1)
        self._listeners: list[Callable[[Event], object]] = []
        self._archive: IO[str] | None = None
        self._states: list[Event] = []  # the archived events that still describe a current state

    def subscribe(self, listener: Callable[[Event], object]) -> Callable[[], None]:
        """Call ``listener`` with each new event, in the thread that adds it. Return a function that unsubscribes it.

        The listener must not block. If it raises, it is unsubscribed and a note is recorded, so the run is unaffected.
        """
        with self._lock:
            self._listeners.append(listener)
        return lambda: self._unsubscribe(listener)

    def _unsubscribe(self, listener: Callable[[Event], object]) -> None:
        with self._lock:
            self._listeners = [known for known in self._listeners if known is not listener]

    def add(self, kind: str, subject: str, text: str = "", at: float | None = None, **data: object) -> Event:
        """Record an event at the monotonic time ``at``, which defaults to now."""
        if at is None:
            at = clock.now()
        # The kind is kept as a plain string, so that an event is the same however its caller named the kind.
        event = Event(at=at, kind=str(kind), subject=subject, text=text, data=data)
        with self._lock:
            self._events.append(event)
            listeners = tuple(self._listeners)
        for listener in listeners:
            try:
                listener(event)
            except Exception as error:
                self._unsubscribe(listener)
                note = f"a listener was removed after it raised {type(error).__name__}: {error}"
                self.add(EventKind.NOTE, "timeline", note)
        return event

    @property
    def events(self) -> tuple[Event, ...]:
        with self._lock:
            return tuple(_sort_by_time(self._states + self._events))

    def between(self, start: float, end: float) -> tuple[Event, ...]:
        """Return the events in this inclusive range. Watchers record only changes, so a state may predate ``start``."""
        return tuple(event for event in self.events if start <= event.at <= end)

    def last(self, kind: str, subject: str | None = None) -> Event | None:
        """Return the latest event of this kind and, if given, this subject."""
        for event in reversed(self.events):
            if event.kind == kind and subject in (None, event.subject):
                return event
        return None

    @contextlib.contextmanager
    def waiting(self, label: str) -> Iterator[None]:
        """Record the block as a wait. Waits may be nested; ``data['wait']`` pairs each begin with its end."""
        number = next(self._wait_numbers)
        self.add(EventKind.WAIT_BEGIN, label, wait=number)
        try:
            yield
        finally:
            self.add(EventKind.WAIT_END, label, wait=number)

    def archive(self) -> None:
        """Move the events so far out of memory, except the current states. Only ``to_jsonl`` still has the others."""
        with self._lock:
            events = _sort_by_time(self._events)
            if self._archive is None:
                self._archive = _create_archive()
            _write_events(self._archive, events)
            self._states = _find_current_states(self._states + events)
            self._events = []

    def to_jsonl(self, path: Path | str) -> None:
        """Write all events, including the archived ones, to a file of JSON lines."""
        with self._lock, Path(path).open("w", encoding="utf-8") as file:
            if self._archive:
                self._archive.seek(0)
                shutil.copyfileobj(self._archive, file)
            _write_events(file, _sort_by_time(self._events))


def _sort_by_time(events: Iterable[Event]) -> list[Event]:
    return sorted(events, key=lambda event: event.at)


def _create_archive() -> IO[str]:
    """Return a temporary file that stays open for the life of its timeline."""
    return tempfile.TemporaryFile("w+", encoding="utf-8")


def _write_events(file: IO[str], events: Iterable[Event]) -> None:
    file.writelines(event.as_json() + "\n" for event in events)


def _find_current_states(events: Iterable[Event]) -> list[Event]:
    """Return the last of these events for each thing whose state is watched."""
    latest = {}
    for event in events:
        if event.kind in STATE_KINDS:
            latest[event.kind, event.subject, event.data.get("member")] = event
    return list(latest.values())


class Journal:
    """A file that receives events as they arrive, until the final timeline replaces it.

    If the disk is full, the journal stops and leaves a note on the timeline, like any failing listener.
    """

    def __init__(self, timeline: Timeline, folder: Path) -> None:
        self._timeline = timeline
        self._path = folder / JOURNAL
        folder.mkdir(parents=True, exist_ok=True)
        self._file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND, 0o644)
        self._lock = threading.Lock()
        self._unsubscribe = timeline.subscribe(self._write)

    def _write(self, event: Event) -> None:
        """Write the event in a single call. Events come from several threads, possibly after ``end``."""
        line = f"{event.as_json()}\n".encode()
        with self._lock:
            if self._file >= 0:
                os.write(self._file, line)

    def finalise(self, path: Path) -> None:
        """Write the final timeline to ``path`` and remove the journal. Keep the journal if writing fails."""
        try:
            self._timeline.to_jsonl(path)
        except OSError:
            self.end(keep=True)
        else:
            self.end(keep=False)

    def end(self, *, keep: bool) -> None:
        """Stop recording, and delete the journal unless ``keep`` is set."""
        self._unsubscribe()
        with self._lock:
            os.close(self._file)
            self._file = -1
        if not keep:
            with contextlib.suppress(OSError):
                self._path.unlink()
