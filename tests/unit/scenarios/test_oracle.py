"""The universal oracle: what it judges, and how long its consumers may wait."""

from __future__ import annotations

import importlib
from typing import Any

import pytest

from pytest_rmqha.base.text.location import Diagnosis, Location
from pytest_rmqha.client.ledger import Bitmap
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.objectives import BROKER_KILL, COLD_START, FAULT_ELSEWHERE, Objectives, describe_tick_time_cost
from pytest_rmqha.workload.history import History, Sample, Stream, TrafficGap


@pytest.fixture
def oracle() -> Any:
    return importlib.import_module("pytest_rmqha.scenarios.oracle")


def list_names(checkers: Any) -> list[str]:
    return [checker.__name__ for checker in checkers]


def test_consumer_and_publisher_stalls_are_both_judged(oracle: Any) -> None:
    of_all = ["nothing_confirmed_is_lost", "nothing_comes_from_nowhere", "redeliveries_are_flagged", "order_is_kept"]

    assert list_names(oracle.build_checkers(Budgets(), BROKER_KILL)) == [
        *of_all,
        "publishing_stalls_for_at_most(15 s)",
        "delivery_stalls_for_at_most(20 s)",
        "quiet_clients_are_served_within(15 s)",
    ]
    assert list_names(oracle.build_checkers(Budgets(), FAULT_ELSEWHERE))[-1] == "quiet_clients_are_served_within(15 s)"
    assert list_names(oracle.build_checkers(Budgets(), COLD_START))[-1] == "quiet_clients_are_served_within(120 s)"
    assert (
        list_names(oracle.build_checkers(Budgets(), BROKER_KILL, prober=False))[-1]
        == "delivery_stalls_for_at_most(20 s)"
    )


@pytest.mark.parametrize(("stall", "delivery"), [(3, 20), (10, 20), (15, 20), (25, 30), (120, 125)])
def test_consumers_may_wait_5_s_longer_and_never_less_than_20(oracle: Any, stall: float, delivery: float) -> None:
    checkers = oracle.build_checkers(Budgets({"publishing": stall}), BROKER_KILL, prober=False)
    assert list_names(checkers)[-2:] == [
        f"publishing_stalls_for_at_most({stall} s)",
        f"delivery_stalls_for_at_most({delivery} s)",
    ]


def test_stated_delivery_budget_overrides_the_default(oracle: Any) -> None:
    stated = Budgets({"delivery": 7.0, "connecting": 4.0})

    assert list_names(oracle.build_checkers(stated, BROKER_KILL))[-2:] == [
        "delivery_stalls_for_at_most(7 s)",
        "quiet_clients_are_served_within(4 s)",
    ]
    agreed = Budgets(objectives=Objectives({(BROKER_KILL, "publishing"): 40, (BROKER_KILL, "connecting"): 9}))
    assert list_names(oracle.build_checkers(agreed, BROKER_KILL))[-3:] == [
        "publishing_stalls_for_at_most(40 s)",
        "delivery_stalls_for_at_most(45 s)",
        "quiet_clients_are_served_within(9 s)",
    ]


def test_only_losses_and_stalls_list_suspect_lines(oracle: Any) -> None:
    load = Stream("p.q", "q", 3, confirmed=Bitmap.of(1, 2), delivered=Bitmap.of(1), repeated=Bitmap.of())
    gaps = (TrafficGap("p.q", "publish", 1.0, 9.0), TrafficGap("c.q", "deliver", 1.0, 9.0))
    history = History((load,), gaps=gaps, unexpected=Sample(1, ("q: m7",)), window=(0.0, 10.0))
    stated = Budgets({"publishing": 2.0, "delivery": 2.0})

    checkers = oracle.build_checkers(stated, BROKER_KILL, lambda symptom: Diagnosis((Location("a.conf", 1, symptom),)))
    reasons = {c.__name__: str(c(history)).partition("\n")[0] for c in checkers}

    assert reasons["nothing_confirmed_is_lost"].endswith("; see a.conf:1: failover loss")
    assert reasons["publishing_stalls_for_at_most(2 s)"].endswith(
        "; see a.conf:1: dead broker, a.conf:1: not retried, a.conf:1: no leader"
    )
    assert reasons["delivery_stalls_for_at_most(2 s)"].endswith(
        "; see a.conf:1: dead broker, a.conf:1: not retried, a.conf:1: no leader"
    )
    assert reasons["quiet_clients_are_served_within(15 s)"].endswith("not measured: the connection prober did not run")
    assert reasons["nothing_comes_from_nowhere"] and sum("; see" in reason for reason in reasons.values()) == 3


@pytest.mark.parametrize(("tick_time", "is_reported"), [(60.0, True), (8.0, False), (0.0, False)])
def test_long_tick_time_is_reported_even_if_the_promise_passes(
    oracle: Any, tick_time: float, is_reported: bool
) -> None:
    load = Stream("p.q", "q", 3, confirmed=Bitmap.of(1, 2), delivered=Bitmap.of(1, 2), repeated=Bitmap.of())
    history = History((load,), gaps=(TrafficGap("p.q", "publish", 1.0, 69.0),), window=(0.0, 100.0))
    checkers = {c.__name__: c for c in oracle.build_checkers(Budgets(), "silent_partition", tick_time=tick_time)}

    verdict = checkers["publishing_stalls_for_at_most(90 s)"](history)

    cost = "a silent partition leaves clients without service for 68 s; net_ticktime 10 reduces this to about 10 s"
    assert verdict.outcome is Outcome.HELD
    assert verdict.cost == (cost if is_reported else "")
    assert verdict.reason.endswith(cost) is is_reported


def test_cut_without_an_outage_is_not_blamed_on_the_tick_time() -> None:
    assert describe_tick_time_cost(0.4, 60.0) == ""


def test_messages_that_may_still_be_queued_are_undecided(oracle: Any) -> None:
    """Otherwise a scenario that counts losses itself would pass with messages unaccounted for."""
    missing = Stream("pinned", "slow", 3, confirmed=Bitmap.first(3), delivered=Bitmap.first(1))
    (unread,) = History((missing,)).with_more_in({"slow"}).streams

    assert oracle.count_lost(missing) == 2
    with pytest.raises(NoVerdict, match="2 confirmed messages of pinned did not arrive, and slow could not be drained"):
        oracle.count_lost(unread)
