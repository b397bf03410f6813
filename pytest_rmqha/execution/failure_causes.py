"""Adds the likely cause to a failure: suspect lines of the configuration, or known RabbitMQ bugs in the logs."""

from __future__ import annotations

import contextlib
from dataclasses import replace

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.base.location import Location
from pytest_rmqha.checkers.delivery import PHANTOM, REPEAT, is_loss_in_quorum_queues
from pytest_rmqha.checkers.logs import DIVERGED_QUEUE, BrokerBugs, blamed_on_the_version
from pytest_rmqha.checkers.ordering import ORDER
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, StackNotUp
from pytest_rmqha.model.expectations.problems import Symptom
from pytest_rmqha.model.notes import format_list
from pytest_rmqha.scenarios.stage import LeasedStack, Stage

LEAD_TO_BUGS = (Symptom.HEALED, Symptom.PARTITION, Symptom.CLUSTER_FORMATION, Symptom.SYNCHRONISED, Symptom.LOSS)
"""The symptoms of the settings that can bring a cluster into the states in which the known bugs occur."""
DIVERGENCE_FIX = "Upgrade RabbitMQ to 4.0.7 or later."


def add_diagnosis(stack: LeasedStack, error: StackNotUp | InvariantNotUpheld, stage: Stage | None = None) -> None:
    """Add a diagnosis to the error, unless it already has suspect lines."""
    if error.locations:
        return
    try:
        if stage and stage.chaos.stayed_down and not error.hosts:
            _add_unhealthy_hosts(stack, error)
        diagnosis = stack.diagnose(error.symptoms, error.hosts, stage.started if stage else 0.0)
        error.locations = diagnosis.locations
        error.findings = error.findings + diagnosis.findings
    except Exception as failure:  # the verdict stands, and the stack still has to be healed
        error.add_note(f"The diagnosis failed: {type(failure).__name__}: {failure}")


def _add_unhealthy_hosts(stack: LeasedStack, error: StackNotUp | InvariantNotUpheld) -> None:
    """Give the error the hosts that are not in steady state and, unless it has symptoms already, their symptoms."""
    problems = stack.steady.problems()
    error.hosts = tuple(stack.steady.find_hosts(problems))
    if not error.symptoms:
        symptoms = [problem.symptom for problem in problems if problem.symptom]
        error.symptoms = tuple(dict.fromkeys(symptoms))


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
    if error.verdicts and (finding := _find_divergence(error.verdicts[0], known_bugs)):
        error.findings += (finding,)  # no setting prevents this bug, so none is a suspect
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


def explain_by_divergence(verdict: Verdict, known_bugs: tuple[BrokerBugs, ...]) -> Verdict:
    """Add the cause and its remedy to a check that a diverged quorum queue has failed.

    The test's error does not say this if it leads with a setting that has failed another check.
    """
    if finding := _find_divergence(verdict, known_bugs):
        return replace(verdict, findings=(*verdict.findings, finding), fix=DIVERGENCE_FIX)
    return verdict


def _find_divergence(verdict: Verdict, known_bugs: tuple[BrokerBugs, ...]) -> str:
    """Describe the diverged quorum queue that explains a failed check of messages. Return "" if there is none."""
    brokers = [broker_bugs.broker for broker_bugs in known_bugs if DIVERGED_QUEUE in broker_bugs.bugs]
    is_unexplained = verdict.outcome is Outcome.BROKEN and not verdict.locations and not verdict.fix
    is_effect = verdict.checker in (PHANTOM, REPEAT, ORDER) or is_loss_in_quorum_queues(verdict)
    if not (brokers and is_unexplained and is_effect):
        return ""
    return f"a bug of RabbitMQ in the log of {format_list(brokers)}: {DIVERGED_QUEUE.description}"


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


def blame_version(error: InvariantNotUpheld, defects: tuple[str, ...]) -> InvariantNotUpheld:
    """Return the same failure, attributed to known RabbitMQ bugs."""
    failure = InvariantNotUpheld(blamed_on_the_version(defects, error.args[0] if error.args else ""))
    vars(failure).update(vars(error))  # its verdicts, diagnosis and notes
    failure.known_defects = defects
    return failure
