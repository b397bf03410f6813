"""Chapter 1, node failure: streams, consumed over AMQP 0-9-1 by offset."""

import pytest
from experiments.node_failure.stream_leader_killed import the_leader_of_a_stream_is_killed
from oracle import build_checkers, require

from pytest_rmqha.checkers.verdict import verify
from pytest_rmqha.objectives import BROKER_KILL


@pytest.mark.rmq_profile("weekly")
@pytest.mark.rmq_scenario("N19")
@pytest.mark.rmq_requires("majority", "streams", "all_disc")
def test_a_stream_survives_its_leader_and_consumers_resume_at_their_offset(observe, budget, blamed):
    """A stream never sets the redelivered flag, so a wrong offset shows as either a loss or an unflagged duplicate."""
    seen = observe(the_leader_of_a_stream_is_killed)

    require(seen.has_resumed, "the consumer on the killed broker did not connect again")
    verify(seen.history, *build_checkers(budget, BROKER_KILL, blamed, prober=False))
