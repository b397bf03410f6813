"""Which pairs an episode covered, and when its clients had to be served."""

import math

import pytest

from pytest_rmqha.campaign.analysis import (
    Injection,
    check_availability,
    leaves_service,
    list_pairs,
    list_periods,
)
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.workload.history import History, TrafficGap
from tests.support.inputs.schedules import THREE, step

KILL, BALANCER = step("kill"), step("kill-haproxy", "vip-holder")


def test_a_pair_is_covered_only_during_a_fault_or_its_recovery():
    injections = [Injection(BALANCER, 0, 5), Injection(KILL, 14, 20), Injection(step("slow"), 31, 32)]

    assert list_pairs(injections) == {("kill", "kill-haproxy")}
    assert not list_pairs([Injection(step("isolate"), 0, 5), Injection(step("slow"), 1, 2, is_masked=True)])


@pytest.mark.parametrize(
    ("steps", "is_served"),
    [
        ([KILL, step("isolate"), step("slow", "follower-1"), BALANCER], True),
        ([KILL, step("freeze", "follower-1")], False),
        ([step("cut", "leader", "follower-1")], False),
        ([BALANCER, step("stop-keepalived", "standby")], False),
    ],
)
def test_service_needs_a_majority_and_an_entry_point(steps, is_served):
    assert leaves_service(steps, THREE) is is_served


@pytest.mark.parametrize(
    ("injections", "gap", "outcome"),
    [
        ([Injection(KILL, 0, 30)], TrafficGap("p", "publish", 0, 14), Outcome.HELD),
        ([Injection(KILL, 0, 30)], TrafficGap("p", "publish", 1, 17), Outcome.BROKEN),
        ([Injection(KILL, 0, 30)], TrafficGap("c", "deliver", 1, 17), Outcome.HELD),
        ([Injection(KILL, 0, 30)], TrafficGap("c", "deliver", 1, math.inf), Outcome.BROKEN),
        ([Injection(KILL, 0, 2)], TrafficGap("p", "publish", 0, 18), Outcome.BROKEN),
        ([Injection(KILL, 0, 35), Injection(BALANCER, 5, 35)], TrafficGap("p", "publish", 0, 29), Outcome.HELD),
        (
            [Injection(KILL, 0, 30), Injection(step("kill", "follower-1"), 1, 30)],
            TrafficGap("p", "publish", 0, 35),
            None,
        ),
        ([Injection(step("freeze"), 0, 30)], TrafficGap("p", "publish", 0, 35), None),
    ],
    ids=[
        "in time",
        "late",
        "delivery",
        "never",
        "after the heal",
        "two layers",
        "no majority",
        "shorter than the limit",
    ],
)
def test_availability_is_judged_only_where_it_is_required_and_could_fail(injections, gap, outcome):
    periods = list(list_periods(injections, 36, THREE))

    metric = "publishing" if gap.kind == "publish" else "delivery"
    verdict = check_availability(History((), gaps=(gap,), window=(-1, 1000)), periods, Budgets(), metric)

    assert (verdict and verdict.outcome) == outcome


def judge_outage(injections, start, end, metric="publishing"):
    periods = list(list_periods(injections, max(end, injections[-1].healed) + 2, THREE, rejoin=60))
    gap = TrafficGap("client", "publish" if metric == "publishing" else "deliver", start, end)
    return check_availability(History((), gaps=(gap,), window=(-1, 1000)), periods, Budgets(), metric)


THREE_KILLS = [Injection(KILL, at, at + 10) for at in (0, 20, 40)]


@pytest.mark.parametrize(("metric", "limit"), [("publishing", 30), ("delivery", 40)])
def test_an_outage_that_lasts_through_three_kills_of_one_broker_fails(metric, limit):
    verdict = judge_outage(THREE_KILLS, 0, 55, metric)

    assert (verdict.outcome, verdict.measured, verdict.budget) == (Outcome.BROKEN, 55, limit)


@pytest.mark.parametrize(
    ("injections", "end", "outcome"),
    [
        (THREE_KILLS, 3, Outcome.HELD),
        (THREE_KILLS, 28, Outcome.HELD),
        ([Injection(BALANCER, at, at + 2) for at in range(0, 28, 4)], 27, Outcome.BROKEN),
        ([*THREE_KILLS[:2], Injection(BALANCER, 25, 55)], 48, Outcome.HELD),
        ([*THREE_KILLS[:2], Injection(step("kill", "follower-1"), 32, 50)], 55, Outcome.BROKEN),
        ([THREE_KILLS[0], Injection(step("kill", "follower-1"), 20, 50)], 55, None),
    ],
    ids=["short", "back to back", "flapping", "two layers", "before the majority is lost", "no majority"],
)
def test_further_faults_extend_the_limit_only_once_for_each_member(injections, end, outcome):
    verdict = judge_outage(injections, 0, end)

    assert (verdict and verdict.outcome) == outcome


@pytest.mark.parametrize(("second", "outcome"), [(69, Outcome.HELD), (71, Outcome.BROKEN)])
def test_broker_counts_as_available_after_its_time_to_rejoin(second, outcome):
    injections = [THREE_KILLS[0], Injection(step("kill", "follower-1"), second, second + 30)]

    assert judge_outage(injections, second, second + 30).outcome is outcome


@pytest.mark.parametrize(
    ("shift", "outcome"),
    [(0, Outcome.BROKEN), (5000, Outcome.UNDECIDED), (-5000, Outcome.UNDECIDED), (30, Outcome.UNDECIDED)],
)
def test_outage_on_another_clock_never_passes(shift, outcome):
    periods = list(list_periods([Injection(KILL, 0, 34)], 36, THREE))
    history = History(
        (), gaps=(TrafficGap("client", "publish", 1 + shift, 33 + shift),), window=(shift - 2, shift + 38)
    )

    verdict = check_availability(history, periods, Budgets(), "publishing")

    assert (verdict.outcome, verdict.measured) == (outcome, None if shift else 32)
