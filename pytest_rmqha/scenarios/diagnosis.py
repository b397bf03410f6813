"""Diagnoses a failure from what has happened on the stage."""

from __future__ import annotations

from pytest_rmqha.errors import InvariantNotUpheld, StackNotUp
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.scenarios.stage import Stage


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


def choose_loss_symptom(stage: Stage) -> Symptom:
    """Return a symptom that includes the partition strategy only if the scenario has cut links between brokers."""
    has_partition = any(Symptom.HEALED in fault.measures for fault in stage.chaos.confirmed)
    return Symptom.LOSS if has_partition else Symptom.FAILOVER_LOSS
