"""Chapter 9, load: a large backlog, and many clients that reconnect at once."""

import math

import pytest
from experiments.backlog import a_backlog_meets_a_leader_kill_and_a_restart
from experiments.balancers.storm import the_vip_moves_under_a_thousand_clients
from limits import Count, check, check_time
from oracle import ALLOW_FAILED_BOOT, build_safety_checkers

from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BALANCER_FAILOVER, COLD_START, REJOIN
from pytest_rmqha.session.overload import excuse_time_limit

pytestmark = pytest.mark.rmq_requires("majority", "quorum")


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("L10")
@pytest.mark.rmq_requires("all_disc")
def test_a_large_backlog_survives_a_leader_kill_and_a_cluster_restart(observe, budget, blamed):
    seen = observe(a_backlog_meets_a_leader_kill_and_a_restart)

    sync, boot = budget.of(REJOIN, "recovery"), budget.of(COLD_START, "boot")
    held = f"the queue held {seen.depth} messages"
    judge(
        *(checker(seen.history) for checker in build_safety_checkers(blamed)),
        check_time("the_replica_catches_up", seen.synced_after, sync, "the killed broker", "catch up", detail=held),
        check_time(
            "the_backlog_boots",
            seen.booted_after,
            boot,
            "the cluster",
            "confirm again",
            detail=held,
            history=seen.history,
        ),
    )


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("L6")
@pytest.mark.rmq_requires("vip", "vip_amqp", "two_balancers")
def test_a_thousand_clients_reconnect_after_the_vip_moves(observe, budget, blamed):
    seen = observe(the_vip_moves_under_a_thousand_clients)

    verify(seen.history, *build_safety_checkers(blamed))
    judge(*check_storm(seen, budget.of(BALANCER_FAILOVER, "recovery")))


def check_storm(seen, limit):
    """Check that all clients returned in time. A late return is undecided if connecting was slow even without a fault."""
    subject, action = f"{seen.clients} clients", f"reconnect through {seen.successor}"
    detail = "" if math.isfinite(seen.back_after) else f"last error: {seen.error or 'none'}"
    in_time = check_time("all_clients_reconnect", seen.back_after, limit, subject, action, detail=detail)
    listed = f"the brokers listed a new connection for {seen.at_brokers} of {subject}; all are required"
    count = Count(seen.at_brokers, "connections", seen.clients, is_minimum=True)
    counted = check("the_brokers_list_every_client", seen.at_brokers == seen.clients, listed, count=count, timed=True)
    if seen.connected_after < limit.seconds / 2:
        return in_time, counted
    slow = f"this machine needed {seen.connected_after:.1f} s to connect {subject} without a fault"
    return (excuse_time_limit(in_time, slow), *([counted] if math.isfinite(seen.back_after) else []))
