"""The universal oracle: the checks that apply to every scenario with a workload, whatever its fault."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.checkers.availability import (
    delivery_stalls_for_at_most,
    publishing_stalls_for_at_most,
    quiet_clients_are_served_within,
)
from pytest_rmqha.checkers.delivery import (
    nothing_comes_from_nowhere,
    nothing_confirmed_is_lost,
    redeliveries_are_flagged,
)
from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.ordering import order_is_kept
from pytest_rmqha.checkers.verdict import Checker
from pytest_rmqha.errors import NoVerdict, UnsupportedSetting
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.expectations.problems import Symptom
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.testing.checks import Diagnoser, attach_diagnosis, report_tick_time_cost, skip_diagnosis
from pytest_rmqha.workload.history import Stream

ALLOW_FAILED_BOOT = pytest.mark.rmq_allows_log(BOOT_RACE.pattern.pattern, reason=BOOT_RACE.reason)
"""Allows a first failed boot, such as "the broker ended with 1 by itself (boot failed: mnesia_check, time 1)"."""

INTEGRITY_CHECKERS: tuple[Checker, ...] = (nothing_comes_from_nowhere, redeliveries_are_flagged, order_is_kept)
"""The safety checkers that apply even where a loss is expected."""
UNIVERSAL: tuple[Checker, ...] = (nothing_confirmed_is_lost, *INTEGRITY_CHECKERS)


def build_checkers(
    budget: Budgets,
    situation: str,
    blamed: Diagnoser = skip_diagnosis,
    *,
    prober: bool = True,
    stall: Budget | None = None,
    tick_time: float = 0.0,
) -> tuple[Checker, ...]:
    """Return the safety checkers, and limits on the longest gaps between confirms, deliveries and connections.

    ``prober`` says whether the workload had a prober. ``stall`` overrides the publishers' limit where the scenario
    itself prolongs the outage. ``tick_time`` is the brokers' ``net_ticktime``, where it determined the outage.
    """
    availability = build_availability_checkers(budget, situation, prober=prober, stall=stall, tick_time=tick_time)
    safety = build_safety_checkers(blamed)
    diagnosed = [attach_diagnosis(checker, blamed, Symptom.STALL) for checker in availability]
    return (*safety, *diagnosed)


def build_availability_checkers(
    budget: Budgets, situation: str, *, prober: bool = True, stall: Budget | None = None, tick_time: float = 0.0
) -> list[Checker]:
    """Return only the time limits of ``build_checkers``, without a diagnosis."""
    stall = stall or budget.of(situation, "publishing")
    delivery = budget.following(situation, "delivery", stall)
    connecting = budget.following(situation, "connecting", stall)

    checkers = [
        report_tick_time_cost(publishing_stalls_for_at_most(stall), tick_time),
        delivery_stalls_for_at_most(delivery),
    ]
    if prober:
        checkers.append(quiet_clients_are_served_within(connecting))
    return checkers


def build_safety_checkers(blamed: Diagnoser = skip_diagnosis) -> tuple[Checker, ...]:
    """Return only the safety checkers, for a workload that is allowed to stall."""
    return (attach_diagnosis(nothing_confirmed_is_lost, blamed, Symptom.LOSS), *INTEGRITY_CHECKERS)


def count_lost(stream: Stream) -> int:
    """Count the lost confirmed messages. Raise NoVerdict if they may be in a queue that was not drained."""
    unseen = stream.unseen.count()
    if unseen:
        missing = format_count(unseen, "confirmed message")
        raise NoVerdict(f"{missing} of {stream.name} did not arrive, and {stream.queue} could not be drained")
    return stream.lost.count()


def require(condition: object, reason: str) -> None:
    """Raise NoVerdict unless a precondition of the scenario holds."""
    if not condition:
        raise NoVerdict(f"precondition not met: {reason}")


def require_testable(condition: object, reason: str) -> None:
    """Raise UnsupportedSetting unless the files meet a precondition. Repeating the scenario would not help."""
    if not condition:
        raise UnsupportedSetting(reason)


def require_confirmed(confirmed: Mapping[str, int], sent: int) -> None:
    """Raise NoVerdict unless each queue confirmed exactly the ``sent`` messages."""
    require(set(confirmed.values()) == {sent}, f"expected {sent} confirms per queue, got {format_names(confirmed)}")
