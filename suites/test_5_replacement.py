"""Chapter 5, membership: a dead broker is replaced by a blank one under load."""

import pytest
from experiments.membership.replacement import BACKLOG, MESSAGES, a_dead_broker_is_replaced_by_a_blank_one
from limits import Count, check, check_time
from oracle import build_checkers, require_confirmed

from pytest_rmqha.checkers.observed import format_names
from pytest_rmqha.checkers.verdict import judge, verify
from pytest_rmqha.objectives import BROKER_KILL, REJOIN


@pytest.mark.rmq_profile("nightly")
@pytest.mark.rmq_scenario("C5")
@pytest.mark.rmq_requires("three_nodes", "links", "quorum", "all_disc")
def test_a_blank_broker_replaces_a_dead_one_and_gets_a_replica_of_every_queue(observe, budget, blamed):
    seen = observe(a_dead_broker_is_replaced_by_a_blank_one)

    require_confirmed({s.name: s.confirmed.count() for s in seen.history.streams if s.name == BACKLOG}, MESSAGES)
    judge(check_replicas(seen))
    limit = budget.of(REJOIN, "recovery")
    judge(check_time("joined_again", seen.complete_after, limit, "the blank broker", "get its replicas"))
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed))


def check_replicas(seen):
    missing = {queue: seen.brokers - nodes for queue, nodes in seen.in_sync.items() if seen.brokers - nodes}
    reason = f"every queue must have a synchronised replica on every broker; missing: {format_names(missing)}"
    return check(
        "the_replicas_are_complete_again", not missing, reason, count=Count(len(missing), "queues"), timed=True
    )
