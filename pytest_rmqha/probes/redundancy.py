"""Gives the plan's verdicts on the brokers and the pods the lines at which the plan states the same defects."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.rules.deployment.pods import FINDS_PEERS, KEEPS_DATA, STARTS_AGAIN
from pytest_rmqha.rules.engine.stack_check import locate_defect
from pytest_rmqha.testing.run import Run

POD_RULES = {
    KEEPS_DATA: "deployment.pod-loses-data",
    STARTS_AGAIN: "deployment.pod-start-order",
    FINDS_PEERS: "deployment.service-hides-peers",
}


def check_brokers(run: Run) -> Verdict:
    """Check that enough brokers remain when one is lost."""
    return _blame_rule(run.check_brokers(), "deployment.too-few-brokers", run)


def check_pods(run: Run) -> list[Verdict]:
    """Check the volumes and the start order of the pods."""
    return [_blame_rule(verdict, POD_RULES.get(verdict.checker), run) for verdict in run.check_pods()]


def _blame_rule(verdict: Verdict, rule_id: str | None, run: Run) -> Verdict:
    """Give a failure the rule and the line with which the plan states the same defect."""
    if verdict.outcome is not Outcome.BROKEN or rule_id is None:
        return verdict
    locations = [replace(location, rule=rule_id) for location in verdict.locations]
    positions = {location.position for location in locations}
    planned = locate_defect(rule_id, run.gate_files, run.gate_series)
    locations += [location for location in planned if location.position not in positions]
    return replace(verdict, locations=tuple(locations))
