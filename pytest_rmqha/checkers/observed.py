"""Verdicts on what a scenario observes directly or a demonstration has to show, and the formats of their messages."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import Stream


def observed(name: str, holds: bool, reason: str) -> Verdict:
    """Return a verdict that passes if ``holds``. ``reason`` describes the observation in either case."""
    return Verdict(Outcome.HELD if holds else Outcome.BROKEN, name, reason)


def loss_is_seen(stream: Stream, at_least: int) -> Verdict:
    """Check that an unsafe setting lost at least ``at_least`` messages, as a demonstration requires.

    The result is undecided if no message was confirmed, or if the missing ones may be in a queue that was not drained.
    """
    confirmed, lost = stream.confirmed.count(), stream.lost.count()
    if not confirmed:
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", "not measured: no message was confirmed")
    at_least = max(at_least, 1)
    reason = f"{lost} of {format_count(confirmed, 'confirmed message')} lost in {stream.queue} (expected at least {at_least})"
    if lost < at_least <= lost + stream.unseen.count():
        reason += f"; {stream.unseen.count()} more may be lost, but the queue was not drained"
        return Verdict(Outcome.UNDECIDED, "loss_is_seen", reason)
    outcome = Outcome.HELD if lost >= at_least else Outcome.BROKEN
    return Verdict(
        outcome, "loss_is_seen", reason, (), lost, at_least, unit="messages", is_minimum=True, total=confirmed
    )


def format_names(found: Iterable[object], nothing: str = "none") -> str:
    """Format names for a message in sorted order: ``rmq1, rmq2``, or ``rmq1: 3, rmq2: 3`` for a mapping."""
    if isinstance(found, Mapping):
        values = {str(name): value for name, value in found.items()}
        return ", ".join(f"{name}: {_format_value(values[name])}" for name in sorted(values)) or nothing
    return ", ".join(sorted(map(str, found))) or nothing


def _format_value(value: object) -> str:
    return str(value) if isinstance(value, str) or not isinstance(value, Iterable) else format_names(value)


def format_groups(groups: Mapping[str, Iterable[object]]) -> str:
    """Format a collection per name as ``q1 (rmq1, rmq2), q2 (none)``."""
    return format_names(f"{name} ({format_names(members)})" for name, members in groups.items())


def format_remaining(counts: Mapping[str, int | None]) -> str:
    """Format message counts, where None means that the queue does not exist."""
    return format_names({name: "no such queue" if count is None else count for name, count in counts.items()})


def format_seconds(times: Mapping[str, float]) -> str:
    return ", ".join(f"{name}: {f'{took:.1f} s' if math.isfinite(took) else 'never'}" for name, took in times.items())


# Released names.
named = format_names
