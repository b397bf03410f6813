"""Adds the likely cause to a failure: suspect lines of the configuration, or known RabbitMQ bugs in the logs."""

from __future__ import annotations

import contextlib

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.text.location import Location
from pytest_rmqha.checkers.audit.logs import BrokerBugs, blame_version
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.execution.experiments.divergence import find_divergence
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.scenarios.diagnosis import add_diagnosis
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage

LEAD_TO_BUGS = (Symptom.HEALED, Symptom.PARTITION, Symptom.CLUSTER_FORMATION, Symptom.SYNCHRONISED, Symptom.LOSS)
"""The symptoms of the settings that can bring a cluster into the states in which the known bugs occur."""


def explain_unsteady_state(stack: ManagedStack, stage: Stage, error: InvariantNotUpheld) -> InvariantNotUpheld:
    """Add a diagnosis to the error. Return it, or a new failure if known RabbitMQ bugs are to blame."""
    known_bugs: tuple[BrokerBugs, ...] = ()
    with contextlib.suppress(HarnessError):  # an unreadable log does not change the verdict
        known_bugs = stack.diagnoses(stage.started)
    add_diagnosis(stack, error, stage)
    if known_bugs:
        return explain_by_known_bugs(stack, error, known_bugs)
    return error


def explain_by_known_bugs(
    stack: LeasedStack, error: InvariantNotUpheld, known_bugs: tuple[BrokerBugs, ...]
) -> InvariantNotUpheld:
    """Attribute a failure to the RabbitMQ bugs in the logs, unless a suspect setting may have led to them."""
    divergence = find_divergence(known_bugs, stack.series)
    if divergence and divergence.brokers and error.verdicts and divergence.can_explain(error.verdicts[0]):
        error.findings += (divergence.finding,)  # it can follow any partition, so no setting is a suspect
        return error

    suspects = _find_suspects(stack, error)
    has_failed_checks = bool(error.verdicts)  # such as a long outage, which the tick time does explain
    if not has_failed_checks:
        unrelated_rules = _collect_unrelated_rules(known_bugs)
        suspects = tuple(suspect for suspect in suspects if suspect.rule not in unrelated_rules)

    defects = tuple(str(broker_bugs) for broker_bugs in known_bugs)
    error.locations = suspects
    if not suspects:
        return blame_version(error, defects)
    error.findings += tuple(f"known RabbitMQ behaviour in the log of {defect}" for defect in defects)
    return error


def _collect_unrelated_rules(known_bugs: tuple[BrokerBugs, ...]) -> set[str]:
    rules: set[str] = set()
    for broker_bugs in known_bugs:
        for bug in broker_bugs.bugs:
            rules.update(bug.unrelated_rules)
    return rules


def _find_suspects(stack: LeasedStack, error: InvariantNotUpheld) -> tuple[Location, ...]:
    """Return the lines that the failure names, or else those of its verdicts, or else those that lead to bugs."""
    if error.locations:
        return error.locations
    verdict_locations: list[Location] = []
    for verdict in error.verdicts:
        verdict_locations += verdict.locations
    return tuple(verdict_locations or stack.suspects(LEAD_TO_BUGS))
