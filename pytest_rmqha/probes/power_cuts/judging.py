"""Judges a power cut: the boot, the publishers, the messages and the definitions."""

from __future__ import annotations

from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.brokers.cold_start import check_healthy
from pytest_rmqha.probes.definitions.declared_resources import inspect_resources, judge_resources
from pytest_rmqha.probes.power_cuts.diagnosis import diagnose_recovery, diagnose_stall
from pytest_rmqha.probes.power_cuts.loss import check_loss
from pytest_rmqha.probes.power_cuts.power_cut import SERVED_WITHIN, PowerCut
from pytest_rmqha.scenarios.checks import blame, check, mark_time_limit
from pytest_rmqha.scenarios.oracle import INTEGRITY_CHECKERS, require
from pytest_rmqha.scenarios.stage import Stage


def judge_power_cut(stage: Stage, outage: PowerCut, *, has_survivors: bool = False) -> None:
    """Check that the stack booted by itself, serves publishers again, and has kept its messages and definitions."""
    if outage.problems:
        reason = f"the stack did not become healthy after its boot: {format_list(outage.problems, separator='; ')}"
        healthy = check("whole_again", False, reason, timed=True)
    else:
        healthy = check_healthy(stage, outage.healthy_after)
    if healthy.outcome is Outcome.BROKEN:
        healthy = blame(healthy, diagnose_recovery(stage.stack, outage, stage.diagnose))

    if outage.problems and not outage.lacks_only_replicas:
        stage.abandon_stack()
        judge(*check_loss(stage, outage, has_survivors=has_survivors), healthy)
        raise NoVerdict("the publishers and the definitions were not checked, because the stack did not recover")

    outcome = "served" if outage.is_served else "not served"
    served = f"publishers were {outcome} within {SERVED_WITHIN} of the stack's recovery"
    stall = None if outage.is_served else diagnose_stall(outage, stage.diagnose)
    judge(
        *check_loss(stage, outage, has_survivors=has_survivors),
        healthy,
        mark_time_limit(check("publishers_are_served_again", outage.is_served, served, stall), SERVED_WITHIN),
    )
    require(not outage.has_spent_load, "a publisher had sent its last message, so its recovery was not observed")
    judge_resources(inspect_resources(stage.stack, stage.lossy_queues), stage.diagnose)
    if any(stream.delivered.count() for stream in outage.history.streams):
        verify(outage.history, *INTEGRITY_CHECKERS)
