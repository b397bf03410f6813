"""Timing data: gaps without a confirm or delivery, rates per 0.2 s, latencies per second, and connection attempts.

It also records *timer waits*. If the stack is back after 3.1 s, but a client tried at 3 s and tries again at 3.8 s,
then the last 0.7 s of its gap are not the stack's fault. Checkers use the timer waits to tell the two apart.
"""

from __future__ import annotations

import re
import threading
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from .latencies import Latencies

__all__ = ["Latencies", "Meter"]

GAP = 0.25  # seconds without progress that count as a gap
STABLE = 5.0  # seconds without a refused message, after which a publisher counts as served again
CONFIRMS_PER_RETURN = 9.0  # a publisher is not served while at least one message in ten is returned
CONFIRMS_PER_NACK = 0.05  # far fewer, because a full queue with reject-publish nacks its surplus by design
BUCKET = 0.2  # seconds over which a rate is counted
MOST_CONNECTS = 5000  # recorded attempts per client
MOST_CONNECTS_IN_TOTAL = 50_000
MOST_GAPS = 20_000
TIMED_OUT = re.compile(r"timeout|timed out", re.IGNORECASE)  # AMQPConnectorStackTimeout, "Connection timed out"


def _dump_rates(counts: Counter[int]) -> list[list[float]]:
    """Return the start and the count of each bucket, in chronological order."""
    return [[round(bucket * BUCKET, 3), count] for bucket, count in sorted(counts.items())]


@dataclass
class _ClientSpan:
    """A period in which a client published, consumed or waited for its own timers. It has no ``end`` while it lasts."""

    role: str
    kind: str
    start: float
    end: float | None = None

    def dump(self) -> list[Any]:
        return [self.role, self.kind, self.start, self.end or time.monotonic()]


class _TimerWait(NamedTuple):
    """A time in which a client waited for its own timeout or back-off, while the stack may have been ready."""

    since: float
    until: float


class _Refusals(NamedTuple):
    """A publisher's messages have been returned, or nacked, ``since`` that time, and last at ``latest``."""

    since: float
    latest: float
    refused: int
    confirms_before: int
    """The publisher's confirms until ``since``."""

    def continues(self, now: float, confirms: int, confirms_per_refusal: float) -> bool:
        """Return whether a further refusal belongs to this streak, given the publisher's total of ``confirms``."""
        has_few_confirms = confirms - self.confirms_before <= self.refused * confirms_per_refusal
        return has_few_confirms and now - self.latest < STABLE


class Meter:
    """A thread-safe recorder. ``kind`` is ``publish`` or ``deliver``; a role is a publisher's stream or a consumer."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last_progress: dict[tuple[str, str], float] = {}  # by role and kind
        self._spans: list[_ClientSpan] = []
        self._open_spans: dict[tuple[str, str], _ClientSpan] = {}
        self._timers: dict[str, _TimerWait] = {}  # by role
        self._latest_attempts: dict[str, float] = {}  # by role: the latest start of a recorded attempt
        self._returns: dict[str, _Refusals] = {}  # by role
        self._nacks: dict[str, _Refusals] = {}  # by role
        self._progress_counts: Counter[tuple[str, str]] = Counter()  # by role and kind
        self.longest_delay = 0.0
        """The longest time for which a message was under way while its consumer ran, in seconds."""
        self.gaps: list[tuple[str, str, float, float]] = []  # the fields of workload.history.TrafficGap
        self.rates: dict[str, Counter[int]] = {"publish": Counter(), "deliver": Counter()}
        self.latencies = {"publish": Latencies(), "deliver": Latencies()}
        self.connects: list[dict[str, Any]] = []
        self.has_failed_to_connect: dict[str, bool] = {}  # by role, in its latest attempt
        self.unwritten = 0  # attempts beyond the limits of ``connects``
        self._attempts: Counter[str] = Counter()
        self.started: float | None = None
        self.ended: float | None = None

    def begin(self, role: str, kind: str) -> None:
        """Start measuring a role. Its first gap may begin now."""
        now = time.monotonic()
        with self._lock:
            self._last_progress.setdefault((role, kind), now)
            span = _ClientSpan(role, kind, start=now)
            self._spans.append(span)
            self._open_spans[role, kind] = span
            if self.started is None:
                self.started = now

    def record_progress(self, role: str, kind: str, count: int = 1, waits: Iterable[float] = ()) -> None:
        """Record ``count`` confirms or deliveries. ``waits`` are their latencies in seconds, measured from sending."""
        now = time.monotonic()
        with self._lock:
            key = (role, kind)
            for seconds in waits:
                self.latencies[kind].add(now, seconds)
                if kind == "deliver" and seconds > self.longest_delay and key in self._open_spans:
                    # A backlog that was left before its consumer started is not late.
                    delay = min(seconds, now - self._open_spans[key].start)
                    self.longest_delay = max(self.longest_delay, delay)
            last = self._last_progress.get(key, now)
            if now - last >= GAP and len(self.gaps) < MOST_GAPS:
                self.gaps.append((role, kind, last, now))
            self._last_progress[key] = now
            self._progress_counts[key] += count
            self.rates[kind][int(now / BUCKET)] += count

    def record_return(self, role: str) -> None:
        """Record that a message was returned as unroutable. Some confirms between such messages do not end the gap."""
        self._record_refusal(role, self._returns, CONFIRMS_PER_RETURN)

    def record_nack(self, role: str) -> None:
        """Record that a message was nacked. Rare confirms between such messages do not end the gap."""
        self._record_refusal(role, self._nacks, CONFIRMS_PER_NACK)

    def _record_refusal(self, role: str, streaks: dict[str, _Refusals], confirms_per_refusal: float) -> None:
        """Continue the publisher's streak of refusals and its gap, or begin a new streak."""
        now = time.monotonic()
        key = (role, "publish")
        with self._lock:
            if key not in self._last_progress:
                return
            confirms = self._progress_counts[key]
            streak = streaks.get(role)
            if streak and streak.continues(now, confirms, confirms_per_refusal):
                self._reopen_gap(role, streak.since)
                streaks[role] = streak._replace(latest=now, refused=streak.refused + 1)
            else:
                since = self._last_progress[key]
                streaks[role] = _Refusals(since=since, latest=now, refused=1, confirms_before=confirms)

    def _reopen_gap(self, role: str, since: float) -> None:
        """Discount a publisher's progress after ``since``."""
        key = (role, "publish")
        if self._last_progress[key] <= since:
            return
        self._last_progress[key] = since
        self.gaps = [gap for gap in self.gaps if gap[:2] != key or gap[2] < since]

    def end(self, role: str, kind: str, at: float | None = None) -> None:
        """Stop measuring a role, closing any open gap ``at`` the given time (default: now).

        Later calls have no effect.
        """
        at = time.monotonic() if at is None else at
        with self._lock:
            span = self._open_spans.pop((role, kind), None)
            if span is not None:
                span.end = at
            self._returns.pop(role, None)
            self._nacks.pop(role, None)
            last = self._last_progress.pop((role, kind), None)
            if last is None:
                return
            if at - last >= GAP:
                self.gaps.append((role, kind, last, at))
            self.ended = max(at, last, self.ended or 0.0)

    def settle(self, kind: str) -> None:
        """Record that no messages are outstanding, so that the time since the last one is not a stall."""
        with self._lock:
            roles = [role for role, role_kind in self._last_progress if role_kind == kind]
            for role in roles:
                last = self._last_progress.pop((role, kind))
                self.ended = max(last, self.ended or 0.0)

    def record_latencies(self, kind: str, waits: Iterable[float]) -> None:
        """Record latencies without counting them as progress."""
        now = time.monotonic()
        with self._lock:
            for seconds in waits:
                self.latencies[kind].add(now, seconds)

    def record_timer_wait(self, role: str, since: float) -> None:
        """Record that a client has been waiting for its own timers ``since`` then, and will connect again."""
        with self._lock:
            if role in self._timers:
                since = self._timers[role].since  # the same wait continues
            self._timers[role] = _TimerWait(since, time.monotonic())

    def record_unanswered_attempt(self, role: str, at: float) -> None:
        """Record that an attempt which began ``at`` that time is still waiting, as its client begins another."""
        with self._lock:
            self._restart_timer_wait(role, at)

    def record_attempt(
        self,
        role: str,
        at: float,
        ok: bool,
        error: str,
        peer: str,
        *,
        dialled_at: float | None = None,
        ended: float | None = None,
    ) -> None:
        """Record a connection attempt that began ``at`` that time, and has ``ended`` (default: now).

        ``dialled_at`` is when it turned to ``peer``, if other addresses came first. A client's attempts may overlap.
        One that a later attempt has overtaken no longer says anything about the state of its client.
        """
        dialled_at = at if dialled_at is None else dialled_at
        ended = time.monotonic() if ended is None else ended
        with self._lock:
            wait = None
            is_overtaken = at < self._latest_attempts.get(role, at)
            if not is_overtaken:
                self._latest_attempts[role] = at
                self.has_failed_to_connect[role] = not ok
                if ok:
                    wait = self._timers.pop(role, None)
                else:
                    # A refusal proves that the stack is down now. A timeout proves it only for the attempt's start.
                    self._restart_timer_wait(role, at if TIMED_OUT.search(error) else ended)

            if wait is not None:
                self._add_timer_span(role, wait.since, max(dialled_at, wait.until))
            elif ok and dialled_at > at:  # this address may have been ready all along
                self._add_timer_span(role, at, dialled_at)

            self._attempts[role] += 1
            if self._attempts[role] <= MOST_CONNECTS and len(self.connects) < MOST_CONNECTS_IN_TOTAL:
                self.connects.append(
                    {"role": role, "at": at, "seconds": ended - at, "ok": ok, "error": error, "peer": peer}
                )
            else:
                self.unwritten += 1

    def _restart_timer_wait(self, role: str, known_down_at: float) -> None:
        """Begin a client's wait at the last time at which the stack is known to have been down."""
        if role in self._timers:
            known_down_at = max(known_down_at, self._timers[role].since)
        self._timers[role] = _TimerWait(since=known_down_at, until=known_down_at)

    def _add_timer_span(self, role: str, start: float, end: float) -> None:
        """Record the wait before a successful attempt."""
        if len(self._spans) < MOST_CONNECTS_IN_TOTAL:
            self._spans.append(_ClientSpan(role=role, kind="timer", start=start, end=end))

    def _measure_window(self) -> tuple[float, float]:
        """Return the start and the end of the measurement. While it lasts, the end is now."""
        start = self.started or 0.0
        if self.ended is not None:
            return start, self.ended
        if self.started:
            return start, time.monotonic()
        return start, start

    def dump(self) -> dict[str, Any]:
        with self._lock:
            start, end = self._measure_window()
            return {
                "gaps": [list(gap) for gap in self.gaps],
                "activity": [span.dump() for span in self._spans],
                "connects": list(self.connects),
                "connects_unwritten": self.unwritten,
                "rates": {kind: _dump_rates(counts) for kind, counts in self.rates.items()},
                "latencies": {kind: latencies.dump() for kind, latencies in self.latencies.items()},
                "window": [start, end],
                "longest_delay": self.longest_delay,
            }
