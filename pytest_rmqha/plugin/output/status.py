"""Tracks the progress of a session from its tests and timeline events, and formats it as one line."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from threading import Lock
from typing import NamedTuple

from pytest_rmqha.base.clock import now
from pytest_rmqha.base.timeline import PHASE_PREFIXES, Event, EventKind
from pytest_rmqha.base.waiting import ActiveWait, get_current_wait
from pytest_rmqha.model.findings.notes import format_count

OVERDUE = 10.0  # seconds beyond its estimate, after which an experiment makes the remaining time a lower bound
FAULT_PHASES: dict[str, str] = {
    EventKind.FAULT_INJECTED: "fault injected",
    EventKind.FAULT_SEEN: "fault in effect",
    EventKind.FAULT_HEALED: "healing",
    EventKind.FAULT_GONE: "fault gone",
}
STALE_AFTER = 10.0  # seconds after the last sample, at which the rates disappear
MIN_SAMPLE_INTERVAL = 1.0
MIN_CHARACTERS = 8  # that remain of a shortened text
SHOW_MINUTES_FROM = 90  # seconds
ELLIPSIS = "…"
AT_MOST = "≤"
WORKER_SEPARATOR = " || "


@dataclass(frozen=True)
class PlannedTest:
    """A test of the session, with its label, its experiment and the estimated duration of that experiment."""

    nodeid: str
    label: str
    experiment: str
    seconds: float


class WorkerProgress(NamedTuple):
    """The status that a busy worker has last reported."""

    name: str
    line: str
    seconds_left: float


class MessageRates(NamedTuple):
    """The messages per second of the running workload."""

    confirmed: float
    delivered: float

    def format(self) -> str:
        return f"{self.confirmed:.0f}/s confirmed, {self.delivered:.0f}/s delivered"

    def format_briefly(self) -> str:
        return f"{self.confirmed:.0f}/s, {self.delivered:.0f}/s"


@dataclass
class _LineParts:
    """The texts of a status line, from left to right. Empty rates and an empty time are omitted."""

    position: str
    phase: str
    awaited: str
    wait_seconds_left: float | None  # None if nothing is awaited
    rates: str
    time_left: str

    def join(self) -> str:
        parts = [f"[{self.position}] {self.phase}"]
        if self.wait_seconds_left is not None:
            parts.append(f"awaiting {self.awaited}, {self.wait_seconds_left:.0f} s left")
        parts += [self.rates, self.time_left]
        return " | ".join(_make_printable(part) for part in parts if part)

    def shorten_to(self, width: int) -> None:
        """Shorten the name of the wait and, if that is not enough, the phase."""
        self.awaited = cut(self.awaited, excess=len(self.join()) - width)
        self.phase = cut(self.phase, excess=len(self.join()) - width)


class _LoadTotals(NamedTuple):
    at: float
    confirmed: int
    delivered: int


class LoadRates:
    """Message rates, computed from periodic samples of the workload's counters."""

    def __init__(self, clock: Callable[[], float] = now) -> None:
        self._clock = clock
        self._latest: _LoadTotals | None = None
        self._rates: MessageRates | None = None

    def record(self, at: float, confirmed: int, delivered: int) -> None:
        """Record the totals at a monotonic time, from any thread. Lower totals mean that a new workload has begun."""
        previous = self._latest
        if previous is None or confirmed < previous.confirmed or delivered < previous.delivered:
            self._rates = None
        elif at - previous.at < MIN_SAMPLE_INTERVAL:
            return
        else:
            span = at - previous.at
            self._rates = MessageRates((confirmed - previous.confirmed) / span, (delivered - previous.delivered) / span)
        self._latest = _LoadTotals(at, confirmed, delivered)

    def __call__(self) -> MessageRates | None:
        """Return the current rates, or None without recent samples."""
        is_recent = self._latest is not None and self._clock() - self._latest.at <= STALE_AFTER
        return self._rates if is_recent else None


class Status:
    """The thread-safe state behind the status line.

    ``bring_up`` is the estimated time for starting the stack, in seconds. ``awaits`` returns the condition for which
    the test is waiting, and ``rates`` those of its workload. Both are called in the display thread.
    """

    def __init__(
        self,
        tests: Sequence[PlannedTest],
        bring_up: float,
        *,
        rates: Callable[[], MessageRates | None] = lambda: None,
        awaits: Callable[[], ActiveWait | None] = get_current_wait,
        clock: Callable[[], float] = now,
    ) -> None:
        self.rates = rates
        self._tests = {test.nodeid: test for test in tests}
        self._unfinished = {test.experiment: test.seconds for test in tests}  # the estimate of each experiment
        self._bring_up_seconds = bring_up
        self._get_wait = awaits
        self._clock = clock
        self._lock = Lock()
        self._session_began = clock()
        self._current_began = self._session_began
        self._current: PlannedTest | None = None
        self._has_begun_experiment = False  # whether the current test has begun its first experiment
        self._is_stack_up = False
        self._phase = "bring-up"

    def begin(self, nodeid: str) -> None:
        """Note the start of a test. Tests that are not scenarios are ignored."""
        if nodeid not in self._tests:
            return
        with self._lock:
            self._current = self._tests[nodeid]
            self._current_began = self._clock()
            self._has_begun_experiment = False
            if self._is_stack_up:
                self._phase = "steady state"

    def end(self, nodeid: str, *, is_deselected: bool = False) -> None:
        """Note the end of a test. One that has turned out not to apply is not counted, as in the summary."""
        with self._lock:
            if is_deselected:
                self._tests.pop(nodeid, None)
            if self._current is not None and self._current.nodeid == nodeid:
                self._unfinished.pop(self._current.experiment, None)
                self._is_stack_up = True
                self._current = None
                self._phase = "between scenarios"

    def on_event(self, event: Event) -> None:
        """Update the phase from a timeline event."""
        with self._lock:
            if event.kind in FAULT_PHASES:
                self._phase = f"{FAULT_PHASES[event.kind]}: {event.subject}"
            elif event.kind == EventKind.WAIT_BEGIN and event.subject.startswith(PHASE_PREFIXES):
                self._phase = event.subject
            elif event.kind == EventKind.SCENARIO_END:
                self._phase = "scenario finished"
            elif event.kind == EventKind.SCENARIO_BEGIN:
                self._begin_experiment(event.at)

    def _begin_experiment(self, at: float) -> None:
        """Time the current test from its first experiment, without the bring-up. The caller holds the lock."""
        self._phase = "no fault yet"
        if not self._has_begun_experiment:  # a campaign has many experiments
            self._is_stack_up = True
            self._has_begun_experiment = True
            self._current_began = at

    def left(self) -> float:
        """Estimate the seconds until the session ends. An overdue experiment counts as zero."""
        with self._lock:
            moment = self._clock()
            remaining = dict(self._unfinished)
            current_estimate = remaining.pop(self._current.experiment, 0.0) if self._current else 0.0
            later_estimates = sum(remaining.values())
            if self._is_stack_up:
                spent = moment - self._current_began
                return later_estimates + max(0.0, current_estimate - spent)
            spent = moment - self._session_began
            return later_estimates + current_estimate + max(0.0, self._bring_up_seconds - spent)

    def _is_overdue(self) -> bool:
        with self._lock:
            if self._current is None or not self._is_stack_up:
                return False
            return self._clock() - self._current_began > self._current.seconds + OVERDUE

    def line(self, width: int | None = None, *, with_left: bool = True) -> str:
        """Format the scenario, the phase, the current wait, the rates and the remaining time.

        To fit ``width``, only words are dropped or shortened, so that all numbers remain visible at 80 columns.
        """
        with self._lock:
            position = self._format_position(self._current)
            phase = self._phase
        wait = self._get_wait()
        rates = self._read_rates()
        qualifier = "at least" if self._is_overdue() else "about"
        time_left = _format_time_left(self.left()) if with_left else ""

        parts = _LineParts(
            position=position,
            phase=phase,
            awaited=wait.what if wait else "",
            wait_seconds_left=wait.left if wait else None,
            rates=rates.format() if rates else "",
            time_left=f"session: {qualifier} {time_left}" if time_left else "",
        )
        if width is not None and len(parts.join()) > width:
            parts.rates = rates.format_briefly() if rates else ""
            parts.time_left = time_left
            parts.shorten_to(width)
        return parts.join()

    def _format_position(self, test: PlannedTest | None) -> str:
        """Return a text such as "3/≤12 N1" or, while no test runs, "≤12 tests".

        The total is an upper bound until the last test, because a later one may turn out not to apply.
        """
        total = len(self._tests)
        if test is None:
            return AT_MOST + format_count(total, "test")
        number = list(self._tests).index(test.nodeid) + 1
        bound = AT_MOST if number < total else ""
        return f"{number}/{bound}{total} {test.label}"

    def _read_rates(self) -> MessageRates | None:
        try:
            return self.rates()
        except Exception:  # the status line must never break the run
            return None


class WorkersStatus(Status):
    """The status of a parallel run. ``read`` returns the progress of each busy worker."""

    def __init__(self, read: Callable[[], Sequence[WorkerProgress]]) -> None:
        super().__init__(tests=(), bring_up=0.0)
        self._read = read

    def line(self, width: int | None = None, *, with_left: bool = True) -> str:
        workers = self._read()
        if not workers:
            return "waiting for the workers"
        longest = max(seconds_left for _, _, seconds_left in workers)
        time_left = _format_time_left(longest)
        left = f"about {time_left}" if with_left and time_left else ""

        parts = [_make_printable(f"{name} {line}") for name, line, _ in workers]
        if width is not None:
            width_per_worker = (width - len(left)) // len(parts)
            text_width = width_per_worker - len(WORKER_SEPARATOR)
            parts = [cut(part, excess=len(part) - text_width) for part in parts]
        if left:
            parts.append(left)
        return WORKER_SEPARATOR.join(parts)


def _make_printable(text: str) -> str:
    """Return the text as one line without control characters."""
    visible = "".join(character if character.isprintable() else " " for character in text)
    return " ".join(visible.split())


def cut(text: str, excess: int) -> str:
    """Shorten the text by ``excess`` characters, but keep a readable minimum."""
    keep = max(len(text) - excess - len(ELLIPSIS), MIN_CHARACTERS)
    if excess <= 0 or keep + len(ELLIPSIS) >= len(text):
        return text
    return text[:keep].rstrip() + ELLIPSIS


def _format_time_left(seconds: float) -> str:
    if seconds < 1:  # the estimate is used up, so the time is unknown
        return ""
    return f"{seconds / 60:.0f} min left" if seconds >= SHOW_MINUTES_FROM else f"{seconds:.0f} s left"
