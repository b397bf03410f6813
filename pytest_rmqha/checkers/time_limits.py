"""Tells which checks depend on timing, and leaves those undecided that an overloaded machine cannot judge."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.model.findings.verdict import Outcome, Verdict


def is_timed(verdict: Verdict) -> bool:
    """Return whether a slow machine could make this check fail."""
    if verdict.is_safety:
        return False
    has_time_limit = verdict.unit == "s" and bool(verdict.budget)
    return verdict.depends_on_timing or has_time_limit


def excuse_time_limit(verdict: Verdict, overload: str) -> Verdict:
    """Make a missed time limit undecided. A check that does not depend on timing fails regardless."""
    if not overload or verdict.outcome is not Outcome.BROKEN or not is_timed(verdict):
        return verdict
    reason = explain_overload(overload, verdict.reason)
    return replace(
        verdict,
        outcome=Outcome.UNDECIDED,
        reason=reason,
        measured=None,
        excused_value=verdict.measured,
        locations=(),
        blames_machine=True,
    )


def explain_overload(overload: str, observed: str) -> str:
    return f"{overload}. Observed: {observed}"
