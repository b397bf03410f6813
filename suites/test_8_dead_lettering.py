"""Chapter 8, clients: dead-lettering during a partition."""

import pytest
from experiments.partitions.dead_lettering import the_leader_of_a_dead_lettering_queue_is_isolated

from pytest_rmqha.checkers.delivery import nothing_comes_from_nowhere, nothing_confirmed_is_lost
from pytest_rmqha.checkers.verdict import verify


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("K7")
@pytest.mark.rmq_requires("majority", "links", "quorum", "safe_dead_lettering")
def test_at_least_once_dead_lettering_loses_nothing_in_a_partition(observe):
    """A dead letter that is sent again is a new message to its target, so unflagged duplicates and reordering are allowed."""
    history = observe(the_leader_of_a_dead_lettering_queue_is_isolated)

    verify(history, nothing_confirmed_is_lost, nothing_comes_from_nowhere)
