"""Allows real servers the time to return from a fault, and protects them if they do not."""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.checkers.verdict import is_accepted, judge
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.protocols import RECONNECT_PAUSE
from pytest_rmqha.scenarios.stage import Stage


def allow_for_reconnection(boot_limit: Budget) -> Budget:
    """Add the run's own pause between two attempts to connect, which must not count against the host."""
    return replace(boot_limit, stated=boot_limit.stated + RECONNECT_PAUSE)


def judge_recovery(stage: Stage, verdicts: list[Verdict]) -> None:
    """Judge the verdicts. A failure prevents further faults and starts the units, so that the servers serve again."""
    if any(verdict.outcome is Outcome.BROKEN and not is_accepted(verdict) for verdict in verdicts):
        stage.report_no_recovery()
        stage.clean_up.callback(stage.manager.start_stopped_units)
    judge(*verdicts)
