"""Chapter 2, promotion: what each promotion policy costs when no mirror is synchronised."""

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
from limits import Count, check
from oracle import count_lost, require

from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import Verdict, judge

pytestmark = [pytest.mark.rmq_requires("two_nodes", "mirrors"), pytest.mark.rmq_profile("weekly")]


def require_unsynchronised(seen: Unsynced, filled: int) -> None:
    confirmed = seen.stream.confirmed.count()
    require(confirmed == filled, f"{confirmed} of {filled} messages were confirmed")
    require(not seen.in_sync, f"already synchronised before the fault: {format_names(seen.in_sync)}")


def check_promoted_with_loss(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    require_unsynchronised(seen, filled)
    reason = f"{seen.new_leader or 'no node'} led the queue while its leader was down; expected a mirror"
    return observed("an_empty_mirror_leads", seen.new_leader, reason), loss_is_seen(seen.stream, filled)


def check_unavailable_without_loss(seen: Unsynced, filled: int = FILLED) -> tuple[Verdict, ...]:
    """A time-out counts as unavailable, so the broker must have responded for another queue."""
    require_unsynchronised(seen, filled)
    require(seen.control_answered, "the broker responded for no queue, not even for one with a leader")
    reason = f"{seen.new_leader or 'no node'} led the queue while its leader was down; it must be unavailable (response: {seen.answer})"
    lost, refused = count_lost(seen.stream), is_out_of_reach(seen.answer, may_be_silent=True)
    loss = f"{lost} of {filled} messages lost (limit 0)"
    return (
        observed("nobody_leads_it", seen.new_leader is None and refused, reason),
        check("everything_is_there_afterwards", not lost, loss, count=Count(lost, "messages")),
    )


@pytest.mark.rmq_scenario("S4")
def test_an_empty_mirror_takes_over_from_a_killed_master_and_everything_is_lost(observe):
    judge(*check_promoted_with_loss(observe(the_master_is_killed)[ANY_LEADS]))


@pytest.mark.rmq_scenario("S5")
def test_when_only_mirrors_in_sync_may_lead_a_killed_master_takes_its_queue_out_of_reach(observe):
    judge(*check_unavailable_without_loss(observe(the_master_is_killed)[IN_SYNC_LEADS]))


@pytest.mark.rmq_scenario("S6")
def test_by_default_a_stopped_master_takes_its_queue_out_of_reach(observe):
    judge(*check_unavailable_without_loss(observe(the_master_is_stopped)[DEFAULTS]))


@pytest.mark.rmq_scenario("S7")
def test_an_empty_mirror_takes_over_from_a_stopped_master_if_a_policy_lets_it(observe):
    judge(*check_promoted_with_loss(observe(the_master_is_stopped)[ANY_LEADS_THEN]))


@pytest.mark.rmq_scenario("S8")
def test_the_stricter_rule_for_failures_holds_for_a_stop_as_well(observe):
    judge(*check_unavailable_without_loss(observe(the_master_is_stopped)[FAILURE_WINS]))


@pytest.mark.rmq_scenario("S9")
@pytest.mark.rmq_requires("links")
def test_a_master_that_is_killed_in_the_middle_of_a_synchronisation_leaves_an_empty_mirror(observe):
    seen = observe(the_master_is_killed_while_it_synchronises)

    judge(*check_promoted_with_loss(seen[ANY_LEADS], MANY), *check_unavailable_without_loss(seen[IN_SYNC_LEADS], MANY))
