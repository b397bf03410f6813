"""The run's clock: monotonic seconds, anchored to UTC once when the process starts.

With Docker Desktop or a remote engine, the stack has another machine's clocks. ``RemoteClock`` converts their times.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

_ANCHOR = time.time() - time.monotonic()
DRIFT = 0.001
"""The seconds per second by which two clocks may diverge. NTP slews each by at most half of that."""
TOLERANCE = 0.5
"""The seconds of error that a measurement can bear."""
WALL_TOLERANCE = 2.0
"""The same for the wall clock, which only selects log lines and is often corrected."""
RESOLUTION = 0.002
"""The seconds by which a reading may contradict an estimate without changing it."""
_BEFORE_ALL_READINGS = -math.inf


def now() -> float:
    return time.monotonic()


def uptime_to_monotonic(seconds: float) -> float | None:
    """Convert a ``/proc/uptime`` reading, which includes suspended time, to monotonic time. Return None on macOS."""
    boot_clock = getattr(time, "CLOCK_BOOTTIME", None)
    if boot_clock is None:
        return None
    return seconds - time.clock_gettime(boot_clock) + time.monotonic()


def utc(at: float) -> datetime:
    """Convert a monotonic time to UTC, ignoring any change to the wall clock during the run."""
    return datetime.fromtimestamp(_ANCHOR + at, tz=UTC)


class _OffsetEstimate(NamedTuple):
    since: float  # the local time from which it applies
    offset: float


class Offset:
    """An estimate of how far another clock is ahead of the run's, over time.

    A reading that was taken between a request and its response confines the offset to an interval. The estimate moves
    only as far as that interval demands, so on a shared clock it remains exactly ``assumed``.

    For example, a reading of 110 between the local times 10 and 11 puts the offset between 99 and 100.
    """

    def __init__(self, assumed: float = 0.0) -> None:
        self._estimates = [_OffsetEstimate(_BEFORE_ALL_READINGS, assumed)]  # oldest first
        # The interval in which the offset lay at the local time ``read_at``.
        self._low = -math.inf
        self._high = math.inf
        self.read_at = _BEFORE_ALL_READINGS

    @property
    def seconds(self) -> float:
        return self._estimates[-1].offset

    @property
    def error(self) -> float:
        """Return the greatest possible error of the latest estimate."""
        return max(self._high - self.seconds, self.seconds - self._low)

    def add(self, sent: float, reading: float, received: float) -> float:
        """Take a reading into account. Return the seconds by which the clock has stepped, beyond any drift."""
        low = reading - received
        high = reading - sent
        drift = DRIFT * (received - self.read_at)

        step = self._measure_step(low, high, drift)
        if not step:
            # The earlier readings still hold, and narrow the interval.
            low = max(low, self._low - drift)
            high = min(high, self._high + drift)
        self._move_estimate_into(low, high, sent)

        self._low = low
        self._high = high
        self.read_at = received
        return step

    def _measure_step(self, low: float, high: float, drift: float) -> float:
        """Return the gap between a new interval and the last one, less the drift. It is 0 if they overlap."""
        forwards = max(0.0, low - self._high - drift)
        backwards = min(0.0, high - self._low + drift)
        return forwards + backwards

    def _move_estimate_into(self, low: float, high: float, sent: float) -> None:
        """Add an estimate at the nearer end of the interval, unless the current one lies inside it."""
        if low - RESOLUTION <= self.seconds <= high + RESOLUTION:
            return
        is_first_reading = self.read_at == _BEFORE_ALL_READINGS  # it also corrects the times before it
        since = _BEFORE_ALL_READINGS if is_first_reading else sent
        nearest_offset = min(max(self.seconds, low), high)
        self._estimates.append(_OffsetEstimate(since, nearest_offset))

    def to_local(self, reading: float) -> float:
        """Convert a reading of the other clock, with the newest estimate that applied when it was taken."""
        return next(reading - offset for since, offset in reversed(self._estimates) if reading - offset >= since)

    def to_remote(self, at: float) -> float:
        """Convert a local time, with the newest estimate that applied at that time."""
        return next(at + offset for since, offset in reversed(self._estimates) if at >= since)


class _ClockStep(NamedTuple):
    """A jump of the other machine's clock, which happened between two local times."""

    earliest: float
    latest: float
    description: str

    def overlaps(self, since: float, until: float | None) -> bool:
        return self.latest > since and (until is None or self.earliest < until)


class RemoteClock:
    """Converts between the run's clock and the clocks of another machine. Until the first reading, it assumes this one.

    Whoever talks to that machine passes its readings to ``add``, and sets ``synchronise`` to a function that gets new
    ones.
    """

    def __init__(self) -> None:
        booted_at = uptime_to_monotonic(0) or 0.0
        self.monotonic = Offset()
        self.wall = Offset(_ANCHOR)
        self.uptime = Offset(-booted_at)
        self.synchronise: Callable[[], None] = lambda: None
        self._steps: list[_ClockStep] = []

    def add(self, sent: float, readings: Sequence[float], received: float) -> None:
        """Record the machine's monotonic time, Unix time and uptime, which it read between two local times."""
        monotonic, unix_time, uptime = readings
        last_read_at = self.monotonic.read_at
        step = self.monotonic.add(sent, monotonic, received)
        wall_step = self.wall.add(sent, unix_time, received)
        self.uptime.add(sent, uptime, received)

        if abs(step) > TOLERANCE:
            description = f"the engine's clock stepped by {step:+.1f} s against pytest's"
            self._steps.append(_ClockStep(last_read_at, received, description))
        elif abs(wall_step) > WALL_TOLERANCE:
            description = f"the engine's wall clock stepped by {wall_step:+.1f} s"
            self._steps.append(_ClockStep(last_read_at, received, description))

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
        for step in self._steps:
            if step.overlaps(since, until):
                return f"{step.description}, as after a suspend; keep both machines awake and repeat the run"

        is_shared_clock = self.monotonic.seconds == 0  # then a slow connection causes no error
        if not is_shared_clock and self.monotonic.error > TOLERANCE:
            return (
                f"the engine's clock is known only to within {self.monotonic.error:.1f} s (limit {TOLERANCE} s); "
                "run pytest on a machine with a faster connection to the engine"
            )
        return ""
