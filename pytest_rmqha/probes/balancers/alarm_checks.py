"""Finds the proxies' health checks that may see a resource alarm, and waits for them to react."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.base.waiting import watch_for
from pytest_rmqha.deployment.facts.alarm_checks import AlarmCheck, find_alarm_checks
from pytest_rmqha.scenarios.oracle import require_testable
from pytest_rmqha.scenarios.stage import Stage

REACTION_MARGIN = 2.0  # seconds for a health check's own duration
LONGEST_REACTION = 120.0  # seconds; the alarm is not held for a slower health check


def list_alarm_checks(stage: Stage) -> Sequence[AlarmCheck]:
    return find_alarm_checks(stage.stack.topology, stage.stack.config_files)


def await_reaction(health_checks: Sequence[AlarmCheck]) -> None:
    """Hold the alarm until every health check that may see it has had the time to take a broker out of service."""
    if not health_checks:
        return
    slowest = max(health_check.reacts_within for health_check in health_checks)
    require_testable(
        slowest <= LONGEST_REACTION,
        f"a health check needs {slowest:g} s to react. Lower its inter times fall to {LONGEST_REACTION:g} s or less",
    )
    watch_for(slowest + REACTION_MARGIN, "the health checks to react to the alarm")
