"""Tracks the progress of a session from its tests and timeline events, and formats it as one line."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from threading import Lock

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.clock import now
from pytest_rmqha.timeline import Event
from pytest_rmqha.waiting import ActiveWait, get_current_wait

OVERDUE = 10.0  # seconds beyond its estimate, after which an experiment makes the remaining time a lower bound
BRING_UP = "bring-up: "
FAULT_PHASES = {
    "fault.injected": "fault injected",
    "fault.seen": "fault in effect",
    "fault.healed": "healing",
    "fault.gone": "fault gone",
}
STALE_AFTER = 10.0
MIN_SAMPLE_INTERVAL = 1.0
MIN_CHARACTERS = 9
RATE_WORDS = re.compile(" confirmed| delivered")


@dataclass(frozen=True)
class PlannedTest:
    """A test of the session, with its label, its experiment and the estimated duration of that experiment."""

    nodeid: str
    label: str
    experiment: str
    seconds: float


class LoadRates:
    """Message rates, computed from periodic samples of the workload's counters."""

    def __init__(self, clock: Callable[[], float] = now) -> None:
        self._clock = clock
        self._seen: list[tuple[float, int, int]] = []

    def counted(self, at: float, confirmed: int, delivered: int) -> None:
        """Record the totals at a monotonic time, from any thread. Lower totals mean that a new workload has started."""
        last = self._seen[-1:]
        if last and (confirmed < last[0][1] or delivered < last[0][2]):
            last = []
        if last and at - last[0][0] < MIN_SAMPLE_INTERVAL:
            return
        self._seen = [*last, (at, confirmed, delivered)]

    def __call__(self) -> str:
        """Return ``298/s confirmed, 301/s delivered``, or "" without recent samples."""
        seen = self._seen
        if len(seen) < 2 or self._clock() - seen[1][0] > STALE_AFTER or seen[1][0] <= seen[0][0]:
            return ""
        (then, confirmed, delivered), (at, confirmed_now, delivered_now) = seen
        span = at - then
        return f"{(confirmed_now - confirmed) / span:.0f}/s confirmed, {(delivered_now - delivered) / span:.0f}/s delivered"


class Status:
    """The thread-safe state behind the status line. ``rates`` is called in the display thread."""

    def __init__(
        self,
        steps: Sequence[PlannedTest],
        bring_up: float,
        *,
        rates: Callable[[], str] = lambda: "",
        awaits: Callable[[], ActiveWait | None] = get_current_wait,
        clock: Callable[[], float] = now,
    ) -> None:
        self.rates = rates
        self._steps = {step.nodeid: (number, step) for number, step in enumerate(steps, 1)}
        self._costs = {step.experiment: step.seconds for step in steps}
        self._bring_up = bring_up
        self._awaits = awaits
        self._clock = clock
        self._lock = Lock()
        self._began = self._current_began = clock()
        self._current: PlannedTest | None = None
        self._has_leased = False
        self._finished: set[str] = set()
        self._is_up = False
        self._phase = "bring-up"

    def begin(self, nodeid: str) -> None:
        """Note the start of a test. Tests that are not scenarios are ignored."""
        if nodeid not in self._steps:
            return
        with self._lock:
            self._current, self._current_began = self._steps[nodeid][1], self._clock()
            self._has_leased = False
            if self._is_up:
                self._phase = "steady state"

    def end(self, nodeid: str) -> None:
        with self._lock:
            if self._current is not None and self._current.nodeid == nodeid:
                self._finished.add(self._current.experiment)
                self._is_up = True
                self._current, self._phase = None, "between scenarios"

    def on_event(self, event: Event) -> None:
        """Update the phase from a timeline event."""
        with self._lock:
            if event.kind in FAULT_PHASES:
                self._phase = f"{FAULT_PHASES[event.kind]}: {event.subject}"
            elif event.kind == "wait.begin" and event.subject.startswith((BRING_UP, "steady state")):
                self._phase = event.subject
            elif event.kind == "scenario.end":
                self._phase = "scenario finished"
            elif event.kind == "scenario.begin":
                self._phase = "no fault yet"
                if not self._has_leased:  # a campaign has many leases
                    self._is_up, self._has_leased, self._current_began = True, True, event.at

    def left(self) -> float:
        """Estimate the seconds until the session ends. An overdue experiment counts as zero."""
        with self._lock:
            now_ = self._clock()
            current = self._current.experiment if self._current else ""
            ahead = sum(
                cost
                for experiment, cost in self._costs.items()
                if experiment not in self._finished and experiment != current
            )
            spent = now_ - self._current_began if self._is_up else 0.0
            here = 0.0 if current in self._finished else max(0.0, self._costs.get(current, 0.0) - spent)
            bring_up = 0.0 if self._is_up else max(0.0, self._bring_up - (now_ - self._began))
            return ahead + here + bring_up

    def _is_overdue(self) -> bool:
        with self._lock:
            cost = self._costs.get(self._current.experiment, 0.0) if self._current and self._is_up else None
            return cost is not None and self._clock() - self._current_began > cost + OVERDUE

    def line(self, width: int | None = None, *, with_left: bool = True) -> str:
        """Format the scenario, the phase, the current wait, the rates and the remaining time.

        To fit ``width``, the phase and the wait are shortened first, so that all numbers remain visible at 80 columns.
        """
        with self._lock:
            step, phase = self._current, self._phase
        where = (
            f"{self._steps[step.nodeid][0]}/{len(self._steps)} {step.label}"
            if step
            else format_count(len(self._steps), "test")
        )
        wait, rates = self._awaits(), self._read_rates()
        estimate = "at least" if self._is_overdue() else "about"
        left = f"session: {estimate} {_format_duration(self.left())} left" if with_left else ""

        def join(phase: str, what: str, rates: str, left: str) -> str:
            awaits = [f"awaiting {what}, {wait.left:.0f} s left"] if wait is not None else []
            return " | ".join(_printable(part) for part in [f"[{where}] {phase}", *awaits, rates, left] if part)

        what = wait.what if wait is not None else ""
        if width is None or len(join(phase, what, rates, left)) <= width:
            return join(phase, what, rates, left)
        rates, left = RATE_WORDS.sub("", rates), left.removeprefix(f"session: {estimate} ")
        what = _cut(what, len(join(phase, what, rates, left)) - width)
        phase = _cut(phase, len(join(phase, what, rates, left)) - width)
        return join(phase, what, rates, left)

    def _read_rates(self) -> str:
        try:
            return self.rates()
        except Exception:  # the status line must never break the run
            return ""


class WorkersStatus(Status):
    """The status of a parallel run. ``read`` returns the name, status line and remaining seconds of each busy worker."""

    def __init__(self, read: Callable[[], Sequence[tuple[str, str, float]]]) -> None:
        super().__init__((), 0.0)
        self._read = read

    def line(self, width: int | None = None, *, with_left: bool = True) -> str:
        workers = self._read()
        left = [f"about {_format_duration(max(one[2] for one in workers))} left"] if workers and with_left else []
        parts = [_printable(f"{name} {line}") for name, line, _ in workers]
        if width is not None and parts:
            share = (width - len("".join(left))) // len(parts) - len(" || ")
            parts = [_cut(part, len(part) - share) for part in parts]
        return " || ".join([*parts, *left]) or "waiting for the workers"


def _printable(text: str) -> str:
    return " ".join("".join(c if c.isprintable() else " " for c in text).split())


def _cut(text: str, excess: int) -> str:
    """Shorten the text by ``excess`` characters, but keep a readable minimum."""
    keep = max(len(text) - excess - 1, MIN_CHARACTERS)
    return text if excess <= 0 or keep + 1 >= len(text) else f"{text[:keep].rstrip()}…"


def _format_duration(seconds: float) -> str:
    return f"{seconds / 60:.0f} min" if seconds >= 90 else f"{seconds:.0f} s"
