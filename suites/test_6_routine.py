"""Chapter 6, planned maintenance: routine operations on the brokers under load."""

import pytest
from experiments.maintenance.routine import (
    BACKLOG,
    MESSAGES,
    a_broker_is_drained_and_revived,
    every_broker_is_restarted_in_turn,
    is_spread,
    the_leaders_of_one_broker_are_rebalanced,
)
from limits import check, check_vip_stays
from oracle import build_checkers, require_confirmed

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BROKER_KILL

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("R1")
@pytest.mark.rmq_requires("all_disc")
def test_a_rolling_restart_loses_nothing(observe, budget, blamed):
    seen = observe(every_broker_is_restarted_in_turn)

    require_confirmed({s.name: s.confirmed.count() for s in seen.history.streams if s.name == BACKLOG}, MESSAGES)
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))
    if verdicts := check_vip_stays(seen.holders, seen.vip_moves):
        judge(*verdicts)


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("R4")
def test_a_drained_broker_hands_over_its_clients_and_leaders_and_serves_again_when_revived(observe, budget, blamed):
    seen = observe(a_broker_is_drained_and_revived)

    judge(*check_drain(seen))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_drain(seen):
    port = f"the AMQP port of the drained {seen.broker} must refuse connections; a connection attempt was {seen.port}"
    clients = f"the drained {seen.broker} must close every client connection; left: {format_names(seen.clients)}"
    return (
        check("a_drained_broker_refuses_clients", seen.port == "refused", port, timed=seen.port == "silent"),
        check("a_drained_broker_closes_its_connections", not seen.clients, clients, timed=True),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("R6")
def test_a_rebalance_spreads_the_leaders_and_loses_nothing(observe, budget, blamed):
    seen = observe(the_leaders_of_one_broker_are_rebalanced)

    judge(check_spread(seen.leaders))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_spread(leaders):
    found = format_names({queue: leader or "no leader" for queue, leader in leaders.items()})
    return check(
        "the_leaders_are_spread", is_spread(leaders), f"each broker must lead one queue; leaders: {found}", timed=True
    )
