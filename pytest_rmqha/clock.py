"""The run's clock: monotonic seconds, anchored to UTC once when the process starts.

With Docker Desktop or a remote engine, the stack has another machine's clocks. ``RemoteClock`` converts their times.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime

_ANCHOR = time.time() - time.monotonic()
DRIFT = 0.001
"""The seconds per second by which two clocks may diverge. NTP slews each by at most half of that."""
TOLERANCE, WALL_TOLERANCE = 0.5, 2.0
"""The seconds of error that a measurement can bear. The wall clock only selects log lines, and is often corrected."""
RESOLUTION = 0.002


def now() -> float:
    return time.monotonic()


def uptime_to_monotonic(seconds: float) -> float | None:
    """Convert a ``/proc/uptime`` reading, which includes suspended time, to monotonic time. Return None on macOS."""
    boot = getattr(time, "CLOCK_BOOTTIME", None)
    return None if boot is None else seconds - time.clock_gettime(boot) + time.monotonic()


def utc(t: float) -> datetime:
    """Convert a monotonic time to UTC, ignoring any change to the wall clock during the run."""
    return datetime.fromtimestamp(_ANCHOR + t, tz=UTC)


class Offset:
    """How far another clock is ahead of the run's, over time.

    A reading that was taken between a request and its response confines the offset to an interval. The estimate moves only
    as far as that interval demands, so on a shared clock it remains exactly ``assumed``.
    """

    def __init__(self, assumed: float = 0.0) -> None:
        self._changes = [(-math.inf, assumed)]  # the local time from which each estimate applies
        self._low, self._high, self.read_at = -math.inf, math.inf, -math.inf

    @property
    def seconds(self) -> float:
        return self._changes[-1][1]

    @property
    def error(self) -> float:
        """Return the greatest possible error of the latest estimate."""
        return max(self._high - self.seconds, self.seconds - self._low)

    def add(self, sent: float, reading: float, received: float) -> float:
        """Take a reading into account. Return the seconds by which the clock has stepped, beyond any drift."""
        low, high, drift = reading - received, reading - sent, DRIFT * (received - self.read_at)
        step = max(0.0, low - self._high - drift) + min(0.0, high - self._low + drift)
        if not step:
            low, high = max(low, self._low - drift), min(high, self._high + drift)
        if not low - RESOLUTION <= self.seconds <= high + RESOLUTION:
            is_first = self.read_at == -math.inf
            self._changes.append((-math.inf if is_first else sent, min(max(self.seconds, low), high)))
        self._low, self._high, self.read_at = low, high, received
        return step

    def to_local(self, reading: float) -> float:
        return next(reading - offset for since, offset in reversed(self._changes) if reading - offset >= since)

    def to_remote(self, at: float) -> float:
        return next(at + offset for since, offset in reversed(self._changes) if at >= since)


class RemoteClock:
    """Converts between the run's clock and the clocks of another machine. Until the first reading, it assumes this one.

    Whoever talks to that machine passes its readings to ``add``, and sets ``synchronise`` to a function that gets new ones.
    """

    def __init__(self) -> None:
        self.monotonic, self.wall, self.uptime = Offset(), Offset(_ANCHOR), Offset(-(uptime_to_monotonic(0) or 0.0))
        self.synchronise: Callable[[], None] = lambda: None
        self._steps: list[tuple[float, float, str]] = []  # each happened between two readings

    def add(self, sent: float, readings: Sequence[float], received: float) -> None:
        """Record the machine's monotonic time, Unix time and uptime, which it read between two local times."""
        offsets, between = (self.monotonic, self.wall, self.uptime), (self.monotonic.read_at, received)
        step, wall_step, _ = (one.add(sent, reading, received) for one, reading in zip(offsets, readings, strict=True))
        if abs(step) > TOLERANCE:
            self._steps.append((*between, f"the engine's clock stepped by {step:+.1f} s against pytest's"))
        elif abs(wall_step) > WALL_TOLERANCE:
            self._steps.append((*between, f"the engine's wall clock stepped by {wall_step:+.1f} s"))

    def to_local(self, monotonic: float) -> float:
        """Convert the machine's monotonic time to the run's."""
        return self.monotonic.to_local(monotonic)

    def from_utc(self, moment: datetime) -> float:
        """Convert a time stamp of the machine, as in a log, to the run's monotonic time."""
        return self.wall.to_local(moment.timestamp())

    def from_uptime(self, seconds: float) -> float:
        return self.uptime.to_local(seconds)

    def to_utc(self, at: float) -> datetime:
        """Return what the machine's wall clock showed at a monotonic time of the run."""
        return datetime.fromtimestamp(self.wall.to_remote(at), tz=UTC)

    def describe_doubt(self, since: float, until: float | None = None) -> str:
        """Return why the times converted in that period cannot be trusted, or an empty string."""
        self.synchronise()
        if steps := [text for start, end, text in self._steps if end > since and (until is None or start < until)]:
            return f"{steps[0]}, as after a suspend; keep both machines awake and repeat the run"
        if self.monotonic.seconds and self.monotonic.error > TOLERANCE:
            return (
                f"the engine's clock is known only to within {self.monotonic.error:.1f} s (limit {TOLERANCE} s); "
                "run pytest on a machine with a faster connection to the engine"
            )
        return ""
