"""Judges what the files alone decide. The plan makes the same checks, to predict a failure."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from pytest_rmqha.base.text.location import Diagnosis
from pytest_rmqha.checkers.verdict import judge
from pytest_rmqha.model.findings.notes import NOT_TESTED, Note
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.deployment.pods import FINDS_PEERS, KEEPS_DATA, STARTS_AGAIN
from pytest_rmqha.rules.engine.stack_check import locate_defect
from pytest_rmqha.scenarios.leased_stack import LeasedStack
from pytest_rmqha.testing.run import Run

NO_MAJORITY = (
    "network partitions and the other scenarios that need three brokers. Of two brokers, neither has a majority, "
    "so in a partition both may confirm messages that one of them later discards"
)
POD_RULES = {
    KEEPS_DATA: "deployment.pod-loses-data",
    STARTS_AGAIN: "deployment.pod-start-order",
    FINDS_PEERS: "deployment.service-hides-peers",
}


def judge_brokers(run: Run, note: Callable[..., None]) -> None:
    """Check that enough brokers remain when one is lost, and note what a pair of brokers leaves untested."""
    judge(_blame_rule(run.check_brokers(), "deployment.too-few-brokers", run))

    if len(run.topology.brokers) == 2:
        note(Note(NOT_TESTED, NO_MAJORITY))


def judge_pods(run: Run) -> None:
    """Check the volumes and the start order of the pods."""
    judge(*(_blame_rule(verdict, POD_RULES.get(verdict.checker), run) for verdict in run.check_pods()))


def judge_defects(run: Run, note: Callable[..., None]) -> None:
    """Check that the plan proves no loss and no outage, and note the risks of a loss as conditions."""
    verdicts, conditions = run.check_defects()
    note(*conditions)
    judge(*verdicts)


def diagnose_single_proxy(stack: LeasedStack) -> Diagnosis:
    """Return the line at which the plan states that there is only one proxy."""
    return Diagnosis(locate_defect("deployment.single-proxy", stack.configuration, stack.series))


def _blame_rule(verdict: Verdict, rule_id: str | None, run: Run) -> Verdict:
    """Give a failure the rule and the line with which the plan states the same defect."""
    if verdict.outcome is not Outcome.BROKEN or rule_id is None:
        return verdict
    locations = [replace(location, rule=rule_id) for location in verdict.locations]
    positions = {location.position for location in locations}
    planned = locate_defect(rule_id, run.gate_files, run.gate_series)
    locations += [location for location in planned if location.position not in positions]
    return replace(verdict, locations=tuple(locations))
