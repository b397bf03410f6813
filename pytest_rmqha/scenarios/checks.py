"""Builds verdicts from observations and time limits, and attaches a diagnosis to those that fail."""

from __future__ import annotations

import functools
import math
from collections.abc import Iterable
from dataclasses import replace
from typing import Any, NamedTuple, Protocol

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.base.waiting import Budget, to_budget
from pytest_rmqha.checkers.availability.timers import excuse_slow_return
from pytest_rmqha.checkers.messages.delivery import select_suspects
from pytest_rmqha.checkers.verdict import Checker
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import describe_tick_time_cost
from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.workload.history import History
from pytest_rmqha.workload.workload import Workload


class Diagnoser(Protocol):
    """Finds the configuration lines that may have caused a symptom. The fixture ``rmq_diagnose`` provides one."""

    def __call__(self, symptom: Symptom, /, host: str | Iterable[str] | None = None) -> Diagnosis | None: ...


class Count(NamedTuple):
    """A count and its limit, which are stored with a verdict but do not decide it."""

    value: int
    unit: str
    limit: int = 0
    is_minimum: bool = False


def make_diagnoser(stack: LeasedStack) -> Diagnoser:
    """Return ``diagnose(symptom)``, which finds the suspect lines.

    ``host`` is the service that misbehaved, or several. The diagnosis then quotes that host's log or check result,
    shows where its files differ from its partner's, and leaves the partner's files out.
    """

    def diagnose(symptom: Symptom, host: str | Iterable[str] | None = None) -> Diagnosis:
        if not host:
            return Diagnosis(tuple(stack.suspects([symptom])), symptoms=(symptom,))
        hosts = [host] if isinstance(host, str) else host
        return replace(stack.diagnose([symptom], hosts), symptoms=(symptom,))

    return diagnose


def diagnose_all(diagnose: Diagnoser, symptoms: Iterable[Symptom]) -> Diagnosis:
    """Diagnose a failure to which several mechanisms can contribute."""
    return combine_diagnoses(diagnose(symptom) for symptom in symptoms)


def combine_diagnoses(diagnoses: Iterable[Diagnosis | None]) -> Diagnosis:
    """Return one diagnosis that has each line, finding and symptom once."""
    locations: dict[tuple[str, str], Location] = {}
    findings: list[str] = []
    symptoms: list[str] = []
    for diagnosis in filter(None, diagnoses):
        for location in diagnosis.locations:
            locations.setdefault((location.position, location.quote), location)
        findings += diagnosis.findings
        symptoms += diagnosis.symptoms
    return Diagnosis(
        locations=tuple(locations.values()),
        findings=tuple(dict.fromkeys(findings)),
        symptoms=tuple(dict.fromkeys(symptoms)),
    )


def rule_out(diagnose: Diagnoser, *symptoms: Symptom) -> Diagnoser:
    """Return a diagnoser that never blames the lines of these symptoms, for a fault that cannot have them."""
    rule_ids: set[str] = set()
    for impossible in symptoms:
        rule_ids.update(rule.id for rule in RULES[impossible])

    def diagnose_rest(symptom: Symptom, host: str | Iterable[str] | None = None) -> Diagnosis | None:
        diagnosis = diagnose(symptom, host=host)
        if not diagnosis:
            return None
        locations = tuple(location for location in diagnosis.locations if location.rule not in rule_ids)
        return replace(diagnosis, locations=locations)

    return diagnose_rest


def check(
    name: str,
    holds: object,
    reason: str,
    diagnosis: Diagnosis | None = None,
    count: Count | None = None,
    *,
    timed: bool = False,
    severity: Severity | None = None,
    risks_loss: bool = False,
) -> Verdict:
    """Return a verdict that passes if ``holds``. ``reason`` states what was observed and required, in either case.

    Set ``timed`` if slowness alone can fail the check, through a wait that ends or a timer that is missed. A starved
    machine cannot judge such a check. Never set it for a safety check. ``Verdict`` describes ``severity`` and
    ``risks_loss``, which only order the reports.
    """
    outcome = Outcome.HELD if holds else Outcome.BROKEN
    verdict = Verdict(outcome, name, reason, depends_on_timing=timed, severity=severity, risks_loss=risks_loss)
    verdict = blame(verdict, diagnosis)
    if count is None:
        return verdict
    return replace(verdict, measured=count.value, budget=count.limit, unit=count.unit, is_minimum=count.is_minimum)


def check_time(
    name: str,
    value: float,
    budget: Budget | float,
    subject: str,
    action: str,
    diagnosis: Diagnosis | None = None,
    detail: str = "",
    *,
    history: History | None = None,
    is_worst_case: bool = False,
) -> Verdict:
    """Check that ``subject`` ("the VIP") took less than the limit to ``action`` ("fail over"). Infinity means never.

    Pass the ``history`` if the subject is a load client, so that its own timers cannot fail the check.
    Set ``is_worst_case`` if the value is computed for the worst moment of the fault.
    """
    if isinstance(budget, Budget):
        limit = budget.seconds
        metric = budget.measure
    else:
        limit = budget
        metric = ""

    if math.isfinite(value):
        took = "can take up to" if is_worst_case else "took"
        is_at_limit = value >= limit and round(value, 1) == round(limit, 1)
        bound = f"must be less than {limit:g} s" if is_at_limit else f"limit {limit:g} s"
        reason = f"{subject} {took} {value:.1f} s to {action} ({bound})"
    else:
        reason = f"{subject} did not {action} within {limit:g} s"
    if detail:
        reason += f"; {detail}"

    verdict = check(name, value < limit, reason, diagnosis)
    verdict = replace(
        verdict, measured=round(value, 3), budget=limit, measure=metric, unit="s", is_worst_case=is_worst_case
    )
    return excuse_slow_return(verdict, history) if history else verdict


def check_vip_stays(holders: tuple[str, str], moves: int) -> tuple[Verdict, ...]:
    """Check that the VIP did not move between its first and its last holder. Without a VIP there is no verdict."""
    first, last = holders
    if not first:
        return ()
    reason = f"the VIP must not move; it was on {first}, then on {last}, with {format_count(moves, 'interruption')}"
    return (check("the_vip_stays", first == last and not moves, reason, timed=True),)


def mark_time_limit(verdict: Verdict, limit: Budget | float) -> Verdict:
    """Mark a verdict as one on a time limit, which an overloaded machine cannot judge."""
    return replace(verdict, budget=to_budget(limit).seconds, unit="s")


def blame(verdict: Verdict, diagnosis: Diagnosis | None) -> Verdict:
    """Attach the diagnosis if the check failed."""
    if diagnosis is None or verdict.outcome is not Outcome.BROKEN:
        return verdict
    locations = select_suspects(verdict, diagnosis.locations)
    return replace(verdict, locations=locations, findings=diagnosis.findings, symptoms=diagnosis.symptoms)


def attach_diagnosis(checker: Checker, blamed: Diagnoser, symptom: Symptom | Iterable[Symptom]) -> Checker:
    """Wrap a checker so that its failures carry the suspect lines for one ``symptom``, or for several."""
    symptoms = [Symptom(symptom)] if isinstance(symptom, str) else list(symptom)

    @functools.wraps(checker)
    def run(history: History) -> Verdict:
        verdict = checker(history)
        if verdict.outcome is not Outcome.BROKEN:
            return verdict
        return blame(verdict, diagnose_all(blamed, symptoms))

    return run


def report_tick_time_cost(checker: Checker, tick_time: float) -> Checker:
    """Wrap a checker of publishing stalls in a silent partition so that it reports the cost of a long tick time."""

    @functools.wraps(checker)
    def run(history: History) -> Verdict:
        verdict = checker(history)
        return add_cost(verdict, describe_tick_time_cost(verdict.measured or 0.0, tick_time))

    return run


def add_cost(verdict: Verdict, cost: str) -> Verdict:
    """Add the cost of a setting, if there is one, whatever the outcome."""
    return replace(verdict, reason=f"{verdict.reason}; {cost}", cost=cost) if cost else verdict


def skip_diagnosis(_symptom: Symptom, host: str | Iterable[str] | None = None) -> None:
    """Stand in for a ``Diagnoser`` where no diagnosis is wanted."""


def makes_progress(workload: Workload, within: Budget | float, **options: Any) -> bool:
    """Wait like ``Workload.await_progress``, and return whether the clients were served in time."""
    try:
        workload.await_progress(within=within, **options)
    except (InvariantNotUpheld, NoVerdict):
        return False
    return True
