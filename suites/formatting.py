"""Formats observations for the messages of checks."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from pytest_rmqha.checkers.observed import format_names


def format_groups(groups: Mapping[str, Iterable[object]]) -> str:
    """Format a collection per name as ``q1 (rmq1, rmq2), q2 (none)``."""
    return format_names(f"{name} ({format_names(members)})" for name, members in groups.items())


def format_remaining(counts: Mapping[str, int | None]) -> str:
    """Format message counts, where None means that the queue does not exist."""
    return format_names({name: "no such queue" if count is None else count for name, count in counts.items()})


def format_seconds(times: Mapping[str, float]) -> str:
    return ", ".join(f"{name}: {f'{took:.1f} s' if math.isfinite(took) else 'never'}" for name, took in times.items())
