"""Ranks the problems of a run by their severity, and lists the changes that they call for."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.base.location import MAX_SHOWN, Location
from pytest_rmqha.config.diagnosis.rules import ALL_RULES
from pytest_rmqha.model.severity import Severity
from pytest_rmqha.results.model import FAILED, SUCCESSFUL, Check, Error, ScenarioRecord
from pytest_rmqha.scenarios.catalogue import PROMISE, place

REVIEW = "Review the suspect lines."
"""For lines without a fix, which only stored runs and the user's own scenarios have."""
UPGRADE = "Use a RabbitMQ version without the bug that the failure names."
READ_EVIDENCE = "The cause is unknown. Read the logs in the run's evidence folder."


@dataclass(frozen=True)
class Cause:
    """One problem of one test."""

    record: ScenarioRecord
    problem: Check | Error

    @property
    def severity(self) -> Severity:
        if self.record.outcome != FAILED or self.record.kind != PROMISE:
            return Severity.UNDECIDED
        if isinstance(self.problem, Error):
            return _rate_error(self.problem)
        return _rate_check(self.problem)

    @property
    def size(self) -> float:
        """The messages that were lost or the seconds that were measured, to compare causes of one severity."""
        problem = self.problem
        if isinstance(problem, Check) and problem.needed_repair:
            return math.inf
        if isinstance(problem, Check) and (problem.counts_lost or problem.unit == "s"):
            return problem.value or 0.0
        return 0.0


def _rate_error(error: Error) -> Severity:
    if error.stack_not_up:
        return Severity.NO_START
    if error.type == "InvariantNotUpheld":  # a wait for clients or for recovery ran out
        return Severity.OUTAGE
    return Severity.OTHER


def _rate_check(check: Check) -> Severity:
    if check.outcome != FAILED:
        return Severity.UNDECIDED
    if check.counts_lost:
        return Severity.LOSS
    if check.severity:
        return check.severity
    return Severity.OUTAGE if check.unit == "s" else Severity.OTHER


@dataclass(frozen=True)
class Change:
    """A fix, the positions (``FILE:LINE``) at which it applies, and the scenarios whose problems suggest it."""

    fix: str
    positions: tuple[str, ...]
    ids: tuple[str, ...]


@dataclass(frozen=True)
class _SuggestedFix:
    """A fix for one problem, with the ``FILE:LINE`` at which it applies if there is one."""

    text: str
    position: str | None = None
    rule: str = ""


def list_problems(record: ScenarioRecord) -> list[Check | Error]:
    """Return the problems of a test that did not pass, without those that are accepted. There is at least one."""
    problems = [problem for problem in record.problems if not (isinstance(problem, Check) and problem.accepted)]
    error = record.exception
    if not problems:
        return [error or Error("", "no reason was recorded")]

    # A diagnosis that was made after the checks is attached to the exception only.
    if error and error.repeats_check and not any(problem.locations for problem in problems):
        first = problems[0]
        problems[0] = replace(first, locations=error.locations, findings=first.findings or error.findings)
    return problems


def rank_causes(records: Iterable[ScenarioRecord]) -> list[Cause]:
    """Return the problems of the promises that did not pass, the most serious first."""
    return sort_causes(list_causes(record for record in records if record.kind == PROMISE))


def list_causes(records: Iterable[ScenarioRecord]) -> list[Cause]:
    causes: list[Cause] = []
    for record in records:
        if record.outcome not in SUCCESSFUL:
            causes.extend(Cause(record, problem) for problem in list_problems(record))
    return causes


def sort_causes(causes: Iterable[Cause]) -> list[Cause]:
    """Return the most serious first.

    Within one severity, those that can lead to a loss come first, then the larger ones, then the catalogue's order.
    """
    return sorted(causes, key=_rank_cause)


def _rank_cause(cause: Cause) -> tuple[object, ...]:
    catalogue_place = min(place(name) for name in cause.record.ids)
    is_urgent = any(_is_urgent(suggestion, cause) for suggestion in _list_fixes(cause))
    return cause.severity.rank, not is_urgent, -cause.size, catalogue_place


def list_changes(records: Iterable[ScenarioRecord]) -> list[Change]:
    """Return each fix once. Those that prevent a loss come first; otherwise the most serious problem decides."""
    positions_by_fix: dict[str, list[str]] = {}
    ids_by_fix: dict[str, set[str]] = {}
    urgent_fixes: set[str] = set()
    for cause in rank_causes(records):
        for suggestion in _list_fixes(cause):
            if _is_urgent(suggestion, cause):
                urgent_fixes.add(suggestion.text)
            ids_by_fix.setdefault(suggestion.text, set()).update(cause.record.ids)
            positions = positions_by_fix.setdefault(suggestion.text, [])
            if suggestion.position and suggestion.position not in positions:
                positions.append(suggestion.position)

    changes = []
    for fix, positions in positions_by_fix.items():
        ids = sorted(ids_by_fix[fix], key=place)
        changes.append(Change(fix, tuple(positions), tuple(ids)))
    urgent_changes = [change for change in changes if change.fix in urgent_fixes]
    other_changes = [change for change in changes if change.fix not in urgent_fixes]
    return urgent_changes + other_changes


def _is_urgent(suggestion: _SuggestedFix, cause: Cause) -> bool:
    """Return whether the fix prevents a loss, or is needed for the stack to start at all."""
    if cause.severity in (Severity.LOSS, Severity.NO_START):
        return True
    if cause.severity is Severity.UNDECIDED:
        return False
    if any(rule.id == suggestion.rule and rule.severity is Severity.LOSS for rule in ALL_RULES):
        return True
    return isinstance(cause.problem, Check) and cause.problem.risks_loss


def _list_fixes(cause: Cause) -> list[_SuggestedFix]:
    """Return the fixes for a problem. Every failed test gets at least one."""
    record = cause.record
    problem = cause.problem
    if record.exception and record.exception.known_defects:
        return [_SuggestedFix(UPGRADE)]
    if isinstance(problem, Check) and problem.fix:
        if not problem.locations:
            return [_SuggestedFix(problem.fix)]
        return [_SuggestedFix(problem.fix, location.position, location.rule) for location in problem.locations]
    if problem.locations:
        return _list_fixes_of_suspects(problem.locations)

    has_other_advice = record.locations or any(check.fix for check in record.checks)
    if record.outcome == FAILED and not has_other_advice:
        return [_SuggestedFix(READ_EVIDENCE)]
    return []


def _list_fixes_of_suspects(suspects: Sequence[Location]) -> list[_SuggestedFix]:
    """Return the first few different fixes, with every position at which they apply."""
    fixes = list(dict.fromkeys(suspect.fix for suspect in suspects if suspect.fix))
    if not fixes:
        return [_SuggestedFix(REVIEW, suspect.position) for suspect in suspects]
    shown_fixes = fixes[:MAX_SHOWN]
    shown_suspects = [suspect for suspect in suspects if suspect.fix in shown_fixes]
    return [_SuggestedFix(suspect.fix, suspect.position, suspect.rule) for suspect in shown_suspects]
