"""Chapter 3, other partition strategies than ``pause_minority``: what they cost."""

from __future__ import annotations

import pytest
from experiments.partitions.strategies import (
    Healed,
    both_sides_go_on,
    the_broker_cut_off_loses,
    the_broker_cut_off_wins,
    the_only_listed_broker_is_killed,
)
from oracle import tried

from pytest_rmqha.checkers.observed import format_names, loss_is_seen, observed
from pytest_rmqha.checkers.verdict import Verdict, judge

pytestmark = [
    pytest.mark.rmq_requires("three_nodes", "vip", "mirrors", "links"),
    pytest.mark.rmq_profile("weekly"),
]


def confirmed_in_vain(seen: Healed) -> Verdict:
    tried(seen.confirmed_while_cut, f"the losing side confirmed nothing while {seen.new_leader} led, too")
    return loss_is_seen(seen.pinned, 1)


@pytest.mark.rmq_scenario("P1")
@pytest.mark.rmq_variant("ignore")
def test_a_cluster_that_ignores_a_cut_stays_split_until_one_side_is_restarted_and_loses(observe):
    seen = observe(both_sides_go_on)

    split = {node: sorted(peers) for node, peers in seen.still_split.items()}
    judge(
        observed(
            "it_stays_split",
            split and all(split.values()),
            f"with the links whole again, partitioned from: {format_names(split)}",
        ),
        confirmed_in_vain(seen.sides),
    )


@pytest.mark.rmq_scenario("P4")
@pytest.mark.rmq_variant("autoheal")
def test_autoheal_drops_what_the_losing_side_had_confirmed(observe):
    judge(confirmed_in_vain(observe(the_broker_cut_off_loses)))


@pytest.mark.rmq_scenario("P5")
@pytest.mark.rmq_variant("autoheal")
def test_autoheal_lets_a_single_broker_win_that_has_most_clients(observe):
    judge(confirmed_in_vain(observe(the_broker_cut_off_wins)))


@pytest.mark.rmq_scenario("P6")
@pytest.mark.rmq_variant("pause-if-all-down")
def test_two_healthy_brokers_pause_when_the_only_listed_one_dies(observe):
    seen = observe(the_only_listed_broker_is_killed)

    refused = f"{seen.victim} was killed; refusing clients: {format_names(seen.refusing)}"
    judge(observed("the_majority_pauses", seen.others <= seen.refusing, refused))
