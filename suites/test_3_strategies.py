"""Chapter 3: the cost of partition handling strategies other than ``pause_minority``."""

from __future__ import annotations

import pytest
from experiments.partitions.strategies import (
    Healed,
    both_sides_go_on,
    the_broker_cut_off_loses,
    the_broker_cut_off_wins,
    the_only_listed_broker_is_killed,
)
from formatting import format_groups
from oracle import require

from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import Verdict, judge

pytestmark = [pytest.mark.rmq_requires("three_nodes", "mirrors", "links"), pytest.mark.rmq_profile("weekly")]


def check_losing_side(seen: Healed) -> Verdict:
    require(seen.confirmed_while_cut, f"the losing side confirmed nothing while {seen.new_leader} also led the queue")
    return loss_is_seen(seen.pinned, 1)


@pytest.mark.rmq_scenario("P1")
@pytest.mark.rmq_variant("ignore")
def test_a_cluster_that_ignores_a_cut_stays_split_until_one_side_is_restarted_and_loses(observe):
    seen = observe(both_sides_go_on)

    split = {node: sorted(peers) for node, peers in seen.still_split.items()}
    reason = f"each node must still report a partition after the links are restored: {format_groups(split)}"
    judge(observed("it_stays_split", split and all(split.values()), reason), check_losing_side(seen.sides))


@pytest.mark.rmq_scenario("P4")
@pytest.mark.rmq_variant("autoheal")
def test_autoheal_drops_what_the_losing_side_had_confirmed(observe):
    judge(check_losing_side(observe(the_broker_cut_off_loses)))


@pytest.mark.rmq_scenario("P5")
@pytest.mark.rmq_variant("autoheal")
def test_autoheal_lets_a_single_broker_win_that_has_most_clients(observe):
    judge(check_losing_side(observe(the_broker_cut_off_wins)))


@pytest.mark.rmq_scenario("P6")
@pytest.mark.rmq_variant("pause-if-all-down")
def test_two_healthy_brokers_pause_when_the_only_listed_one_dies(observe):
    seen = observe(the_only_listed_broker_is_killed)

    reason = f"{format_names(seen.others)} must pause without {seen.victim}; paused: {format_names(seen.refusing)}"
    judge(observed("the_majority_pauses", seen.others <= seen.refusing, reason))
