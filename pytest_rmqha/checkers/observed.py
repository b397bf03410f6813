"""Verdicts on what a scenario observes directly or a demonstration has to show, and the formats of their messages."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import Stream


def observed(name: str, holds: bool, reason: str) -> Verdict:
    """Return a verdict that passes if ``holds``. ``reason`` describes the observation in either case."""
    return Verdict(Outcome.HELD if holds else Outcome.BROKEN, name, reason)


def loss_is_seen(stream: Stream, at_least: int) -> Verdict:
    """Check that an unsafe setting lost at least ``at_least`` messages, as a demonstration requires.

    The result is undecided if no message was confirmed, or if the missing ones may be in a queue that was not drained.
    """
    confirmed = stream.confirmed.count()
    lost = stream.lost.count()
    if not confirmed:
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", "not measured: no message was confirmed")

    at_least = max(at_least, 1)
    messages = format_count(confirmed, "confirmed message")
    reason = f"{lost} of {messages} lost in {stream.queue} (expected at least {at_least})"
    if lost < at_least <= lost + stream.unseen.count():
        reason += f"; {stream.unseen.count()} more may be lost, but the queue was not drained"
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", reason)
    outcome = Outcome.HELD if lost >= at_least else Outcome.BROKEN
    return Verdict(
        outcome,
        "loss_is_seen",
        reason,
        measured=lost,
        budget=at_least,
        unit="messages",
        is_minimum=True,
        total=confirmed,
    )


def format_names(found: Iterable[object], nothing: str = "none") -> str:
    """Format names for a message in sorted order: ``rmq1, rmq2``, or ``rmq1: 3, rmq2: 3`` for a mapping."""
    if isinstance(found, Mapping):
        values = {str(name): value for name, value in found.items()}
        parts = [f"{name}: {_format_value(values[name])}" for name in sorted(values)]
    else:
        parts = sorted(str(name) for name in found)
    return ", ".join(parts) or nothing


def _format_value(value: object) -> str:
    if isinstance(value, Iterable) and not isinstance(value, str):
        return format_names(value)
    return str(value)


def format_groups(groups: Mapping[str, Iterable[object]]) -> str:
    """Format a collection per name as ``q1 (rmq1, rmq2), q2 (none)``."""
    return format_names(f"{name} ({format_names(members)})" for name, members in groups.items())


def format_remaining(counts: Mapping[str, int | None]) -> str:
    """Format message counts, where None means that the queue does not exist."""
    return format_names({name: "no such queue" if count is None else count for name, count in counts.items()})


def format_seconds(times: Mapping[str, float]) -> str:
    """Format durations as ``rmq1: 2.5 s, rmq2: never``, where "never" stands for infinity."""
    parts = []
    for name, seconds in times.items():
        duration = f"{seconds:.1f} s" if math.isfinite(seconds) else "never"
        parts.append(f"{name}: {duration}")
    return ", ".join(parts)
