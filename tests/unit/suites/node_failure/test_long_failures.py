"""The probes and checks of a lost majority and of a freeze beyond the tick time."""

from __future__ import annotations

import math

import pytest

from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults.cluster import killed_at_once
from pytest_rmqha.model.findings.verdict import Outcome
from suites.node_failure.test_long_failures import check_minority, check_rejoin
from tests.support.doubles.fakes import World


def minority(attempted, confirmed, is_paused=False):
    return "rmq1", attempted, confirmed, is_paused


@pytest.mark.parametrize(
    ("observation", "outcome"),
    [(minority(300, 0), Outcome.HELD), (minority(0, 0, True), Outcome.HELD), (minority(300, 1), Outcome.BROKEN)],
)
def test_a_minority_must_confirm_nothing(observation, outcome):
    assert check_minority(*observation).outcome is outcome


def test_a_serving_survivor_without_load_is_undecided():
    with pytest.raises(NoVerdict, match="offered 0 messages"):
        check_minority(*minority(0, 0))


def test_kill_of_several_brokers_stops_exactly_those_brokers():
    cluster = World().cluster
    fault = killed_at_once(cluster, cluster.nodes[1:])

    fault.inject()
    assert fault.in_effect()
    assert [node.state() for node in cluster.nodes] == ["running", "exited", "exited"]

    cluster.nodes[1].start()
    assert not fault.in_effect()


@pytest.mark.parametrize("was_restarted", [False, True])
@pytest.mark.parametrize(("after", "outcome"), [(3, Outcome.HELD), (math.inf, Outcome.BROKEN)])
def test_a_frozen_broker_must_rejoin_and_a_restart_is_reported(was_restarted, after, outcome):
    verdict = check_rejoin("rmq3", after, 60, was_restarted)

    assert verdict.outcome is outcome
    assert ("needs an operator" in verdict.reason) == was_restarted
