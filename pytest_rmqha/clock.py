"""The run's clock: monotonic seconds, anchored to UTC once when the process starts.

On Linux, all containers of a host share CLOCK_MONOTONIC. With a remote engine or Docker Desktop they use another
machine's clock, so their times cannot be compared with this one.
"""

from __future__ import annotations

import time
from datetime import UTC, datetime

_ANCHOR = time.time() - time.monotonic()


def now() -> float:
    return time.monotonic()


def uptime_to_monotonic(seconds: float) -> float | None:
    """Convert a ``/proc/uptime`` reading, which includes suspended time, to monotonic time. Return None on macOS."""
    boot = getattr(time, "CLOCK_BOOTTIME", None)
    return None if boot is None else seconds - time.clock_gettime(boot) + time.monotonic()


def utc(t: float) -> datetime:
    """Convert a monotonic time to UTC, ignoring any change to the wall clock during the run."""
    return datetime.fromtimestamp(_ANCHOR + t, tz=UTC)
