"""On a user's files, short experiments run first, and those of the balancers before those of the brokers."""

from __future__ import annotations

import re

import pytest

from tests.plugin.conftest import Session

UNORDERED_SCENARIOS = """
from pytest_rmqha.experiment import experiment
from pytest_rmqha.faults.node import killed


@experiment(seconds=18)
def the_leaders_node_is_stopped(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=41)
def the_last_stopped_starts_first(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=6)
def haproxy_is_killed_on_the_holder(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=14)
def keepalived_is_stopped_on_the_holder(stage): stage.chaos.inject(killed(stage.cluster, stage.cluster.nodes[0]))
@experiment(seconds=6)
def nobody_does_any_harm(stage): stage.cluster.nodes


@pytest.mark.rmq_scenario("G11")
def test_the_end(): holds()

@pytest.mark.rmq_scenario("G1")
def test_idle(): holds()

@pytest.mark.rmq_scenario("B1")
def test_cold(rmq_observe): rmq_observe(the_last_stopped_starts_first)

@pytest.mark.rmq_scenario("N2")
def test_stopped(rmq_observe): rmq_observe(the_leaders_node_is_stopped)

@pytest.mark.rmq_scenario("V1")
def test_keepalived(rmq_observe): rmq_observe(keepalived_is_stopped_on_the_holder)

@pytest.mark.rmq_scenario("V4")
def test_haproxy(rmq_observe): rmq_observe(haproxy_is_killed_on_the_holder)

@pytest.mark.rmq_scenario("G3")
def test_peace(rmq_observe): rmq_observe(nobody_does_any_harm)

@pytest.mark.rmq_scenario("K1")
def test_client(rmq_observe): rmq_observe(haproxy_is_killed_on_the_holder)

@pytest.mark.rmq_scenario("N3")
@pytest.mark.rmq_fresh_cluster
def test_fresh(): holds()

@pytest.mark.rmq_scenario("G10")
def test_the_start(): holds()
"""


def list_planned_ids(result: pytest.RunResult) -> list[str]:
    """Return the scenario ids of each experiment in the plan, in order."""
    return [match[1] for line in result.outlines if (match := re.match(r" *\d+ ([A-Z]\d+(?: [A-Z]\d+)*)  ", line))]


def test_short_experiments_run_first_and_balancers_before_brokers(session: Session, pytester: pytest.Pytester) -> None:
    pytester.mkdir("theirs").joinpath("haproxy.cfg").write_text("global\n")

    own = list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-config=theirs", "--rmq-plan", "-v"))
    reference = list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-plan", "-v"))

    assert own == ["G10", "G3", "V4 K1", "V1", "N2", "B1", "G11", "G1", "N3"]
    assert reference == ["G3", "G10", "N2", "B1", "V1", "V4 K1", "G11", "G1", "N3"]


def test_the_idle_clients_share_a_shard_with_faults_that_leave_them_connected(session: Session) -> None:
    def plan(shard: str) -> set[str]:
        return set(
            list_planned_ids(session(UNORDERED_SCENARIOS, "--rmq-plan", "-v", "--rmq-seed=1", f"--rmq-shard={shard}"))
        )

    assert plan("1/4") - {"G10", "G11"} == {"G1", "G3", "N2"}
    assert plan("7/7") - {"G10", "G11"}
