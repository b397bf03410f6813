"""Rates the problems of a run's tests, and orders them by their severity."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace

from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.results.model import FAILED, SUCCESSFUL, Check, Error, ScenarioRecord
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from pytest_rmqha.scenarios.catalogue import PROMISE, place


@dataclass(frozen=True)
class RatedProblem:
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
        """The messages that were lost or the seconds that were measured, to compare problems of one severity."""
        problem = self.problem
        if isinstance(problem, Check) and problem.needed_repair:
            return math.inf
        if isinstance(problem, Check) and (problem.counts_lost or problem.unit == "s"):
            return problem.value or 0.0
        return 0.0

    @property
    def risks_loss(self) -> bool:
        """Whether its check, or the rule of a suspect line, says that messages can be lost."""
        if self.severity is Severity.UNDECIDED:
            return False
        if self.severity is Severity.LOSS or (isinstance(self.problem, Check) and self.problem.risks_loss):
            return True
        rules = [RULES_BY_ID.get(location.rule) for location in self.problem.locations]
        return any(rule and rule.harm is Severity.LOSS for rule in rules)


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


def rate_problems(records: Iterable[ScenarioRecord]) -> list[RatedProblem]:
    rated: list[RatedProblem] = []
    for record in records:
        if record.outcome not in SUCCESSFUL:
            rated.extend(RatedProblem(record, problem) for problem in list_problems(record))
    return rated


def sort_problems(problems: Iterable[RatedProblem]) -> list[RatedProblem]:
    """Return the most serious first.

    Within one severity, those that can lead to a loss come first, then the larger ones, then the catalogue's order.
    """
    return sorted(problems, key=_rank)


def _rank(rated: RatedProblem) -> tuple[object, ...]:
    catalogue_place = min(place(name) for name in rated.record.ids)
    return rated.severity.rank, not rated.risks_loss, -rated.size, catalogue_place
