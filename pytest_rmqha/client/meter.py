"""Timing data: gaps without a confirm or delivery, rates per 0.2 s, latencies per second, and connection attempts."""

from __future__ import annotations

import re
import struct
import threading
import time
from collections import Counter
from collections.abc import Iterable
from typing import Any

GAP = 0.25
BUCKET = 0.2
MOST_CONNECTS, MOST_CONNECTS_IN_TOTAL = 5000, 50_000
MOST_GAPS = 20_000
LONGEST = (1 << 31) - 1
TIMED_OUT = re.compile(r"timeout|timed out", re.IGNORECASE)  # in the errors of pika and of the kernel


class Latencies:
    """One histogram per second, with sixteen linear steps per power of two, as in HdrHistogram. Not thread-safe.

    A value is reported as the middle of its step: accurate to 3.2 %, exact below 32 µs, and capped at 36 minutes. Completed
    seconds are packed into six bytes per step, so that 40 minutes at 600 messages per second stay below 10 MB.
    """

    def __init__(self) -> None:
        self._second = 0
        self._open: Counter[int] = Counter()
        self._packed: list[tuple[int, bytes]] = []

    def add(self, at: float, seconds: float) -> None:
        """Record a wait of ``seconds`` that ended ``at`` (monotonic), which must not be in an earlier second than the last."""
        second = int(at)
        if second > self._second:
            self._pack()
            self._second = second
        micros = min(max(int(seconds * 1e6), 0), LONGEST)
        shift = max(micros.bit_length() - 5, 0)
        self._open[(shift << 4) + (micros >> shift)] += 1

    def _pack(self) -> None:
        if self._open:
            steps, counts = zip(*sorted(self._open.items()), strict=True)
            self._packed.append((self._second, struct.pack(f"<{len(steps)}H{len(counts)}I", *steps, *counts)))
            self._open.clear()

    def dump(self) -> list[tuple[int, list[tuple[int, int]]]]:
        """Return (second, pairs of µs and count) in chronological order."""
        self._pack()
        return [(second, _unpack(packed)) for second, packed in self._packed]


def _unpack(packed: bytes) -> list[tuple[int, int]]:
    length = len(packed) // 6
    numbers = struct.unpack(f"<{length}H{length}I", packed)
    return [(_middle(step), count) for step, count in zip(numbers[:length], numbers[length:], strict=True)]


def _middle(step: int) -> int:
    """Return the middle of a step in µs. This is the inverse of the mapping in ``add``."""
    shift = max((step >> 4) - 1, 0)
    return ((step - (shift << 4)) << shift) + (1 << shift) // 2


class Meter:
    """A thread-safe recorder. ``kind`` is ``publish`` or ``deliver``; a role is a publisher's stream or a consumer."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._last: dict[tuple[str, str], float] = {}
        self._spans: list[list[Any]] = []
        self._open_spans: dict[tuple[str, str], list[Any]] = {}
        self._timers: dict[str, tuple[float, float]] = {}
        self.gaps: list[tuple[str, str, float, float]] = []
        self.rates: dict[str, Counter[int]] = {"publish": Counter(), "deliver": Counter()}
        self.latencies = {"publish": Latencies(), "deliver": Latencies()}
        self.connects: list[dict[str, Any]] = []
        self.unwritten = 0
        self._attempts: Counter[str] = Counter()
        self.started: float | None = None
        self.ended: float | None = None

    def begin(self, role: str, kind: str) -> None:
        now = time.monotonic()
        with self._lock:
            self._last.setdefault((role, kind), now)
            self._spans.append([role, kind, now, None])
            self._open_spans[role, kind] = self._spans[-1]
            self.started = now if self.started is None else self.started

    def moved(self, role: str, kind: str, count: int = 1, waits: Iterable[float] = ()) -> None:
        """Record ``count`` confirms or deliveries. ``waits`` are their latencies in seconds, measured from sending."""
        now = time.monotonic()
        with self._lock:
            for seconds in waits:
                self.latencies[kind].add(now, seconds)
            last = self._last.get((role, kind), now)
            if now - last >= GAP and len(self.gaps) < MOST_GAPS:
                self.gaps.append((role, kind, last, now))
            self._last[(role, kind)] = now
            self.rates[kind][int(now / BUCKET)] += count

    def end(self, role: str, kind: str, at: float | None = None) -> None:
        """Stop measuring a role, closing any open gap ``at`` the given time (default: now). Later calls have no effect."""
        at = time.monotonic() if at is None else at
        with self._lock:
            if span := self._open_spans.pop((role, kind), None):
                span[3] = at
            last = self._last.pop((role, kind), None)
            if last is None:
                return
            if at - last >= GAP:
                self.gaps.append((role, kind, last, at))
            self.ended = max(at, last, self.ended or 0.0)

    def settle(self, kind: str) -> None:
        """Record that no messages are outstanding, so that the time since the last one is not a stall."""
        with self._lock:
            for key in [key for key in self._last if key[1] == kind]:
                self.ended = max(self._last.pop(key), self.ended or 0.0)

    def took(self, kind: str, waits: Iterable[float]) -> None:
        """Record latencies without counting them as progress."""
        now = time.monotonic()
        with self._lock:
            for seconds in waits:
                self.latencies[kind].add(now, seconds)

    def waited(self, role: str, since: float) -> None:
        """Record that a client has been waiting for its own timers ``since`` then, and will connect again."""
        with self._lock:
            self._timers[role] = self._timers.get(role, (since,))[0], time.monotonic()

    def connected(self, role: str, at: float, ok: bool, error: str, peer: str) -> None:
        """Record an attempt. The time between the last sign of an outage and a successful attempt is a ``timer`` span."""
        with self._lock:
            timer = self._timers.pop(role, None)
            if not ok:
                self._timers[role] = at if TIMED_OUT.search(error) else time.monotonic(), at
            elif timer and len(self._spans) < MOST_CONNECTS_IN_TOTAL:
                self._spans.append([role, "timer", timer[0], max(at, timer[1])])
            self._attempts[role] += 1
            if self._attempts[role] <= MOST_CONNECTS and len(self.connects) < MOST_CONNECTS_IN_TOTAL:
                self.connects.append(
                    {"role": role, "at": at, "seconds": time.monotonic() - at, "ok": ok, "error": error, "peer": peer}
                )
            else:
                self.unwritten += 1

    def dump(self) -> dict[str, Any]:
        with self._lock:
            start = self.started or 0.0
            end = self.ended if self.ended is not None else time.monotonic() if self.started else start
            return {
                "gaps": [list(g) for g in self.gaps],
                "activity": [[role, kind, began, last or time.monotonic()] for role, kind, began, last in self._spans],
                "connects": list(self.connects),
                "connects_unwritten": self.unwritten,
                "rates": {k: [[round(b * BUCKET, 3), n] for b, n in sorted(c.items())] for k, c in self.rates.items()},
                "latencies": {kind: found.dump() for kind, found in self.latencies.items()},
                "window": [start, end],
            }
