"""Checks that the user's application recovers from a fault, or from a step of an upgrade."""

from __future__ import annotations

import math
from collections.abc import Collection

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.model.objectives import COLD_START
from pytest_rmqha.scenarios.lookups import find_last_event
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.applications.application import Application
from pytest_rmqha.stack.cluster import Node


def check_recovery(
    stage: Stage,
    application: Application,
    situation: str,
    when: str,
    *,
    since: float | None = None,
    avoiding: Node | None = None,
    severed: Collection[str] = (),
) -> list[Verdict]:
    """Check that the application publishes and consumes again within the limits of the situation.

    ``situation`` selects the limits, as ``COLD_START`` does. ``when`` is for messages: "after the fault was healed".
    The time counts from ``since``, or else from the latest fault.
    """
    budgets = Budgets(objectives=stage.objectives)
    if not since:
        # With every broker down, the recovery cannot begin before the heal.
        first_event = EventKind.FAULT_HEALED if situation == COLD_START else EventKind.FAULT_INJECTED
        since = find_last_time(stage, first_event)
    publishing = budgets.of(situation, "publishing")
    delivery = budgets.of(situation, "delivery")
    return application.check_recovery(since, publishing, delivery, when=when, avoiding=avoiding, severed=severed)


def shows_recovery(verdicts: Collection[Verdict]) -> bool:
    """Return whether the application works. It may have been late, which an agreement can accept."""
    return all(verdict.outcome is Outcome.HELD or _recovered_eventually(verdict) for verdict in verdicts)


def _recovered_eventually(verdict: Verdict) -> bool:
    """Return whether the verdict has a recovery time. That time is infinite if the application never recovered."""
    return verdict.measured is not None and 0 < verdict.measured < math.inf


def find_last_time(stage: Stage, kind: str) -> float:
    """Return the time of the scenario's latest event of this kind."""
    return find_last_event(stage.events, kind).at
