"""The timeline records every event of a run on one clock: faults, elections, VIP moves, client outages and waits.

The built-in kinds are ``scenario.begin|end``, ``fault.injected|seen|healed|gone``, ``leader``, ``vip``, ``backend``,
``client``, ``wait.begin|end``, ``boot`` and ``note``. A user's watcher may add others.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType
from typing import IO

from pytest_rmqha import clock
from pytest_rmqha.masking.known import masked_data

JOURNAL = "timeline.partial.jsonl"
STATES = ("vip", "backend")
"""The kinds of event that watchers record only when a state changes."""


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
        self._waits = itertools.count(1)
        self._listeners: list[Callable[[Event], object]] = []
        self._archive: IO[str] | None = None
        self._states: list[Event] = []

    def subscribe(self, listener: Callable[[Event], object]) -> Callable[[], None]:
        """Call ``listener`` with each new event, in the thread that adds it. Return a function that unsubscribes it.

        The listener must not block. If it raises, it is unsubscribed and a note is recorded, so the run is unaffected.
        """
        with self._lock:
            self._listeners.append(listener)
        return lambda: self._drop(listener)

    def _drop(self, listener: Callable[[Event], object]) -> None:
        with self._lock:
            self._listeners = [known for known in self._listeners if known is not listener]

    def add(self, kind: str, subject: str, text: str = "", at: float | None = None, **data: object) -> Event:
        """Record an event at the monotonic time ``at``, which defaults to now."""
        event = Event(clock.now() if at is None else at, kind, subject, text, data)
        with self._lock:
            self._events.append(event)
            listeners = tuple(self._listeners)
        for listener in listeners:
            try:
                listener(event)
            except Exception as error:
                self._drop(listener)
                self.add("note", "timeline", f"a listener was removed after it raised {type(error).__name__}: {error}")
        return event

    @property
    def events(self) -> tuple[Event, ...]:
        with self._lock:
            return tuple(sorted((*self._states, *self._events), key=lambda event: event.at))

    def between(self, start: float, end: float) -> tuple[Event, ...]:
        """Return the events in this inclusive range. Watchers record only changes, so a state may predate ``start``."""
        return tuple(event for event in self.events if start <= event.at <= end)

    def last(self, kind: str, subject: str | None = None) -> Event | None:
        return next((e for e in reversed(self.events) if e.kind == kind and subject in (None, e.subject)), None)

    @contextlib.contextmanager
    def waiting(self, label: str) -> Iterator[None]:
        """Record the block as a wait. Waits may be nested; ``data['wait']`` pairs each begin with its end."""
        number = next(self._waits)
        self.add("wait.begin", label, wait=number)
        try:
            yield
        finally:
            self.add("wait.end", label, wait=number)

    def archive(self) -> None:
        """Move the events so far out of memory, except the current states. Only ``to_jsonl`` still has the others."""
        with self._lock:
            events = sorted(self._events, key=lambda event: event.at)
            self._archive = self._archive or tempfile.TemporaryFile("w+", encoding="utf-8")  # noqa: SIM115
            self._archive.writelines(event.as_json() + "\n" for event in events)
            states = (event for event in (*self._states, *events) if event.kind in STATES)
            self._states = list({(one.kind, one.subject, one.data.get("member")): one for one in states}.values())
            self._events = []

    def to_jsonl(self, path: Path | str) -> None:
        with self._lock, Path(path).open("w", encoding="utf-8") as file:
            if self._archive:
                self._archive.seek(0)
                shutil.copyfileobj(self._archive, file)
            file.writelines(event.as_json() + "\n" for event in sorted(self._events, key=lambda event: event.at))


class Journal:
    """A file that receives events as they arrive, until the final timeline replaces it.

    If the disk is full, the journal stops and leaves a note on the timeline, like any failing listener.
    """

    def __init__(self, timeline: Timeline, folder: Path) -> None:
        self._timeline, self._path = timeline, folder / JOURNAL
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
        is_written = False
        with contextlib.suppress(OSError):
            self._timeline.to_jsonl(path)
            is_written = True
        self.end(keep=not is_written)

    def end(self, *, keep: bool) -> None:
        self._unsubscribe()
        with self._lock:
            os.close(self._file)
            self._file = -1
        if not keep:
            with contextlib.suppress(OSError):
                self._path.unlink()
