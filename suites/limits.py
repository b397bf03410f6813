"""What a promise measured, against its budget; a red one ends with the lines of the judged files that can have caused it."""

from __future__ import annotations

import dataclasses
import functools
import math
from collections.abc import Iterable
from typing import Any, Protocol

import pytest

from pytest_rmqha.checkers.observed import observed
from pytest_rmqha.checkers.verdict import Checker, Outcome, Verdict
from pytest_rmqha.config.diagnosis.differences import find_outlier
from pytest_rmqha.config.diagnosis.suspects import MEASURES, see, suspects
from pytest_rmqha.objectives import told_cost
from pytest_rmqha.waiting import Budget
from pytest_rmqha.workload.history import History


class Blamed(Protocol):
    def __call__(self, measure: str, /, host: str | Iterable[str] | None = None) -> str: ...


@pytest.fixture
def blamed(rmq_stack: Any) -> Blamed:
    """``blamed(measure)``: the lines of the judged files that govern it, to follow the value in a red line.

    ``host`` is the service that misbehaved, or several. The text then quotes that host's log or check result, shows where its files
    differ from its partner's, and leaves the partner's files out. A file of scenarios takes it with ``blamed = limits.blamed``.
    """
    members = list(rmq_stack.config_files.values())
    if rmq_stack.imported is not None:
        members.append([rmq_stack.imported])

    def explain(measure: str, host: str | Iterable[str] | None = None) -> str:
        if host:
            return str(rmq_stack.diagnose([measure], [host] if isinstance(host, str) else host))
        lines = suspects(measure, members, line=rmq_stack.line)
        if not lines and any(rule.file in ("rabbitmq.conf", "definitions.json") for rule in MEASURES[measure]):
            return see([str(difference) for difference in find_outlier(rmq_stack.config_files)])
        return lines

    return explain


def kept(name: str, holds: object, said: str, lines: str = "") -> Verdict:
    """HELD, or BROKEN with ``lines``; ``said`` names what was seen and what had to be, in either case."""
    return observed(name, bool(holds), said if holds else said + lines)


def within(name: str, value: float, budget: Budget | float, what: str, lines: str = "") -> Verdict:
    """``value`` seconds, infinite for never, below the budget. ``what`` is what took them: "the VIP moved"."""
    limit, measure = (budget.seconds, budget.measure) if isinstance(budget, Budget) else (budget, "")
    took = f"after {value:.1f} s" if math.isfinite(value) else "not at all"
    verdict = kept(name, value < limit, f"{what} {took}, budget {limit:g} s", lines)
    return dataclasses.replace(verdict, measured=round(value, 3), budget=limit, measure=measure)


def timed(verdict: Verdict, limit: Budget) -> Verdict:
    """Mark a verdict as one on a time limit, which an overloaded machine cannot judge."""
    return dataclasses.replace(verdict, budget=limit.seconds)


def blame(verdict: Verdict, lines: str) -> Verdict:
    """A checker's own verdict, with ``lines`` if it is broken: what could not be told has no culprit."""
    return dataclasses.replace(verdict, reason=verdict.reason + lines) if verdict.outcome is Outcome.BROKEN else verdict


def traced(checker: Checker, blamed: Blamed, measure: str) -> Checker:
    """The same checker; what it finds broken ends with the lines that govern ``measure``."""

    lines = blamed(measure)

    @functools.wraps(checker)
    def check(history: History) -> Verdict:
        return blame(checker(history), lines)

    return check


def costing(checker: Checker, tick_time: float) -> Checker:
    """The same checker of publishers' waits in a silent cut; where the tick time is long, it says what that costs."""

    @functools.wraps(checker)
    def check(history: History) -> Verdict:
        verdict = checker(history)
        return at_a_cost(verdict, told_cost(verdict.measured or 0.0, tick_time))

    return check


def at_a_cost(verdict: Verdict, cost: str) -> Verdict:
    """What a setting costs is said whether the promise is kept or not; empty: nothing."""
    return dataclasses.replace(verdict, reason=f"{verdict.reason}; {cost}", cost=cost) if cost else verdict


def nobody(_measure: str, host: str | Iterable[str] | None = None) -> str:
    """A ``blamed`` that knows of no lines."""
    return ""
