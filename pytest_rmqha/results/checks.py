"""Turns the verdict of a checker into the check that a manifest stores."""

from __future__ import annotations

from typing import Literal, SupportsFloat

from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.results.model import Check

OUTCOMES: dict[Outcome, Literal["passed", "failed", "undecided"]] = {
    Outcome.HELD: "passed",
    Outcome.UNDECIDED: "undecided",
    Outcome.BROKEN: "failed",
}


def to_check(verdict: Verdict) -> Check:
    return Check(
        checker=verdict.checker,
        outcome=OUTCOMES[verdict.outcome],
        message=str(verdict.reason),
        value=_to_number(verdict.measured),
        unit=verdict.unit or ("s" if verdict.measure else ""),  # every service level is a duration
        limit=_to_number(verdict.budget),
        is_minimum=verdict.is_minimum,
        total=verdict.total,
        metric=verdict.measure,
        accepted=verdict.is_accepted,
        locations=tuple(verdict.locations),
        findings=tuple(verdict.findings),
        fix=verdict.fix,
        severity=verdict.severity,
        risks_loss=verdict.risks_loss,
        subjects=verdict.subjects,
        blames_machine=verdict.blames_machine,
        excused_value=_to_number(verdict.excused_value),
        is_worst_case=verdict.is_worst_case,
        symptoms=tuple(map(str, verdict.symptoms)),
    )


def _to_number(value: object) -> float | None:
    """Return None for anything but a number. A user's checker must not make the manifest invalid."""
    return float(value) if isinstance(value, SupportsFloat) else None
