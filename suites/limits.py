"""Builds verdicts from observations and time limits, and attaches a diagnosis to those that fail."""

from __future__ import annotations

import functools
import math
from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Protocol

import pytest

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Checker, Outcome, Verdict
from pytest_rmqha.config.diagnosis.differences import find_outlier
from pytest_rmqha.config.diagnosis.rules import RULES
from pytest_rmqha.expectations.problems import Symptom
from pytest_rmqha.location import Diagnosis
from pytest_rmqha.objectives import describe_tick_time_cost
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.history import History


class Blamed(Protocol):
    def __call__(self, symptom: Symptom, /, host: str | Iterable[str] | None = None) -> Diagnosis | None: ...


@pytest.fixture
def blamed(rmq_stack: Any) -> Blamed:
    """Provide ``blamed(symptom)``, which finds the suspect lines. A test module imports it with ``blamed = limits.blamed``.

    ``host`` is the service that misbehaved, or several. The diagnosis then quotes that host's log or check result, shows where its
    files differ from its partner's, and leaves the partner's files out.
    """

    def diagnose(symptom: Symptom, host: str | Iterable[str] | None = None) -> Diagnosis:
        if host:
            return rmq_stack.diagnose([symptom], [host] if isinstance(host, str) else host)
        locations = rmq_stack.suspects([symptom])
        if not locations and any(rule.file in ("rabbitmq.conf", "definitions.json") for rule in RULES[symptom]):
            locations = [difference.location for difference in find_outlier(rmq_stack.config_files)]
        return Diagnosis(tuple(locations))

    return diagnose


def kept(name: str, holds: object, reason: str, diagnosis: Diagnosis | None = None) -> Verdict:
    """Return HELD, or BROKEN with the diagnosis. ``reason`` states what was found and what was expected, in either case."""
    return blame(observed(name, bool(holds), reason), diagnosis)


def within(name: str, value: float, budget: Budget | float, what: str, diagnosis: Diagnosis | None = None) -> Verdict:
    """Check that ``value`` seconds (infinite for never) are below the budget. ``what`` is a clause such as "the VIP moved"."""
    limit, metric = (budget.seconds, budget.measure) if isinstance(budget, Budget) else (budget, "")
    found = f"{what} after {value:.1f} s" if math.isfinite(value) else f"timed out waiting until {what}"
    verdict = kept(name, value < limit, f"{found}, budget {limit:g} s", diagnosis)
    return replace(verdict, measured=round(value, 3), budget=limit, measure=metric, unit="s")


def timed(verdict: Verdict, limit: Budget) -> Verdict:
    """Mark a verdict as one on a time limit, which an overloaded machine cannot judge."""
    return replace(verdict, budget=limit.seconds, unit="s")


def blame(verdict: Verdict, diagnosis: Diagnosis | None) -> Verdict:
    """Attach the diagnosis if the verdict is BROKEN."""
    if diagnosis is None or verdict.outcome is not Outcome.BROKEN:
        return verdict
    return replace(verdict, locations=diagnosis.locations, findings=diagnosis.findings)


def traced(checker: Checker, blamed: Blamed, symptom: Symptom) -> Checker:
    """Wrap a checker so that its BROKEN verdicts carry the suspect lines for ``symptom``."""
    diagnosis = blamed(symptom)

    @functools.wraps(checker)
    def check(history: History) -> Verdict:
        return blame(checker(history), diagnosis)

    return check


def costing(checker: Checker, tick_time: float) -> Checker:
    """Wrap a checker of publishing stalls in a silent partition so that it reports the cost of a long tick time."""

    @functools.wraps(checker)
    def check(history: History) -> Verdict:
        verdict = checker(history)
        return at_a_cost(verdict, describe_tick_time_cost(verdict.measured or 0.0, tick_time))

    return check


def at_a_cost(verdict: Verdict, cost: str) -> Verdict:
    """Add the cost of a setting, if there is one, whatever the outcome."""
    return replace(verdict, reason=f"{verdict.reason}; {cost}", cost=cost) if cost else verdict


def no_diagnosis(_symptom: Symptom, host: str | Iterable[str] | None = None) -> None:
    """Replace ``blamed`` where no diagnosis is wanted."""
