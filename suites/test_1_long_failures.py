"""Chapter 1, node failure: a majority of the brokers is killed, or one is frozen until its peers give it up."""

import pytest
from experiments.node_failure.long_freeze import WATCH_ON_MNESIA, the_leaders_node_is_frozen_beyond_the_tick_time
from experiments.node_failure.majority_killed import BACKLOG, MESSAGES, a_majority_of_the_brokers_is_killed
from limits import Count, check, check_time
from oracle import ALLOW_FAILED_BOOT, build_checkers, build_safety_checkers, require, require_confirmed

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import COLD_START, REJOIN, SILENT_PARTITION

pytestmark = pytest.mark.rmq_requires("majority", "quorum", "all_disc")
ENOUGH_ATTEMPTS = 100


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("N13", kind="promise")
def test_without_a_majority_nothing_is_confirmed_and_nothing_is_lost(observe, budget, blamed):
    seen = observe(a_majority_of_the_brokers_is_killed)

    require_confirmed({s.name: s.confirmed.count() for s in seen.history.streams if s.name == BACKLOG}, MESSAGES)
    limit = budget.of(COLD_START, "boot")
    judge(
        check_minority(seen),
        check_time(
            "clients_return_with_the_majority",
            seen.served_after,
            limit,
            "clients",
            "resume after the start",
            history=seen.history,
        ),
    )
    verify(seen.history, *build_safety_checkers(blamed))


def check_minority(seen):
    """Check that nothing was confirmed, provided that the survivor was offered messages or had paused."""
    offered = f"{seen.survivor} was offered {format_count(seen.attempted, 'message')}"
    require(seen.is_paused or seen.attempted >= ENOUGH_ATTEMPTS, f"{offered}, fewer than {ENOUGH_ATTEMPTS}")
    reason = f"a quorum queue confirmed {format_count(seen.confirmed, 'message')} without a majority (limit 0); "
    reason += f"{seen.survivor} paused" if seen.is_paused else offered
    return check("a_minority_confirms_nothing", not seen.confirmed, reason, count=Count(seen.confirmed, "messages"))


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("N11")
def test_a_leader_frozen_beyond_the_tick_time_is_replaced_and_rejoins(observe, budget, blamed):
    seen = observe(the_leaders_node_is_frozen_beyond_the_tick_time)

    judge(check_rejoin(seen, budget.of(REJOIN, "recovery")))
    verify(seen.history, *build_checkers(budget, SILENT_PARTITION, blamed, tick_time=seen.tick_time))


def check_rejoin(seen, limit):
    action = f"rejoin after {'its restart' if seen.was_restarted else 'the freeze'}"
    split = f"it was still separate {WATCH_ON_MNESIA} after the freeze, which on Mnesia needs an operator to restart it"
    detail = split if seen.was_restarted else ""
    return check_time("a_frozen_broker_rejoins", seen.rejoined_after, limit, seen.victim, action, detail=detail)
