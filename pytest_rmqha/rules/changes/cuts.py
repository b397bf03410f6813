"""Decides whether a limit is cut so far that clients will run into it, and words its values."""

from __future__ import annotations

import math

ORDER_OF_MAGNITUDE = 10
_ROUNDING = 1e-9


def is_cut(old: float, new: float, *, generous: float = math.inf) -> bool:
    """Return whether a limit falls to a tenth. One that was infinite may become any value from ``generous`` up."""
    if math.isinf(old):
        return new < generous
    return new < old and new * ORDER_OF_MAGNITUDE <= old * (1 + _ROUNDING)


def format_number(value: float) -> str:
    return "unlimited" if math.isinf(value) else f"{value:.10g}"


def format_time(seconds: float) -> str:
    """Format a time without rounding it, because a confirmation must not cover a shorter one."""
    return _format_in_unit(seconds, {"h": 3600, "min": 60}, "s")


def format_bytes(size: float) -> str:
    units = {"GiB": 2**30, "GB": 10**9, "MiB": 2**20, "MB": 10**6, "KiB": 2**10}
    return _format_in_unit(size, units, "bytes")


def _format_in_unit(value: float, units: dict[str, int], smallest_unit: str) -> str:
    if math.isinf(value):
        return format_number(value)
    for name, factor in units.items():
        if value and value % factor == 0:
            return f"{format_number(value / factor)} {name}"
    return f"{format_number(value)} {smallest_unit}"
