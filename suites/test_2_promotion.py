"""Chapter 2, promotion: who may lead a mirrored queue when no mirror is in sync, and what each answer costs."""

from __future__ import annotations

import pytest
from experiments.mirroring.unsynced_mirrors import (
    ANY_LEADS,
    ANY_LEADS_THEN,
    DEFAULTS,
    FAILURE_WINS,
    FILLED,
    IN_SYNC_LEADS,
    MANY,
    Unsynced,
    the_master_is_killed,
    the_master_is_killed_while_it_synchronises,
    the_master_is_stopped,
)
from experiments.probes.unreplicated_queues import is_out_of_reach
from oracle import lost_of, tried

from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import Verdict, judge

pytestmark = [pytest.mark.rmq_requires("two_nodes", "vip", "mirrors"), pytest.mark.rmq_profile("weekly")]


def was_behind(seen: Unsynced, filled: int) -> None:
    confirmed = seen.stream.confirmed.count()
    tried(confirmed == filled, f"{confirmed} of {filled} messages were confirmed")
    tried(not seen.in_sync, f"in sync before the strike: {format_names(seen.in_sync)}")


def promoted_at_a_loss(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    was_behind(seen, filled)
    led = f"led by {seen.new_leader or 'nobody'} while its master was away"
    return observed("an_empty_mirror_leads", seen.new_leader, led), loss_is_seen(seen.stream, filled)


def out_of_reach_and_kept(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    """Silence is the answer here, so the broker has to be heard about another queue."""
    was_behind(seen, filled)
    tried(seen.control_answered, "no broker answered for any queue, one that is led among them")
    led = f"led by {seen.new_leader or 'nobody'} while its master was away, and a broker said: {seen.answer}"
    lost, refused = lost_of(seen.stream), is_out_of_reach(seen.answer, may_be_silent=True)
    return (
        observed("nobody_leads_it", seen.new_leader is None and refused, led),
        observed("everything_is_there_afterwards", not lost, f"{lost} of {filled} messages were lost"),
    )


@pytest.mark.rmq_scenario("S4")
def test_an_empty_mirror_takes_over_from_a_killed_master_and_everything_is_lost(observe):
    judge(*promoted_at_a_loss(observe(the_master_is_killed)[ANY_LEADS]))


@pytest.mark.rmq_scenario("S5")
def test_when_only_mirrors_in_sync_may_lead_a_killed_master_takes_its_queue_out_of_reach(observe):
    judge(*out_of_reach_and_kept(observe(the_master_is_killed)[IN_SYNC_LEADS]))


@pytest.mark.rmq_scenario("S6")
def test_by_default_a_stopped_master_takes_its_queue_out_of_reach(observe):
    judge(*out_of_reach_and_kept(observe(the_master_is_stopped)[DEFAULTS]))


@pytest.mark.rmq_scenario("S7")
def test_an_empty_mirror_takes_over_from_a_stopped_master_if_a_policy_lets_it(observe):
    judge(*promoted_at_a_loss(observe(the_master_is_stopped)[ANY_LEADS_THEN]))


@pytest.mark.rmq_scenario("S8")
def test_the_stricter_rule_for_failures_holds_for_a_stop_as_well(observe):
    judge(*out_of_reach_and_kept(observe(the_master_is_stopped)[FAILURE_WINS]))


@pytest.mark.rmq_scenario("S9")
@pytest.mark.rmq_requires("links")
def test_a_master_that_is_killed_in_the_middle_of_a_synchronisation_leaves_an_empty_mirror(observe):
    seen = observe(the_master_is_killed_while_it_synchronises)

    judge(*promoted_at_a_loss(seen[ANY_LEADS], MANY), *out_of_reach_and_kept(seen[IN_SYNC_LEADS], MANY))
