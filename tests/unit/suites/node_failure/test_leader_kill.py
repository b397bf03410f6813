"""N1 kills a broker that has clients and a backlog, and keeps it down until the balancers have reacted."""

from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.checkers.verdict import recording
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.workload import Workload
from suites.node_failure import test_one_broker_lost as node_tests
from tests.support.stages import make_stage, stub


def run_scenario(stage):
    node_tests.test_killing_the_leader_promotes_a_synced_mirror_and_elects_a_quorum_leader(stage)


@pytest.fixture
def steps():
    """Provide a mock whose calls are the scenario's steps, in order."""
    return MagicMock()


@pytest.fixture
def stage(monkeypatch, steps):
    """Provide a stage whose clients all reach the first broker. The second is synchronised, and takes over."""
    stage = make_stage()
    first, second, _ = stage.cluster.nodes
    stub(stage, "find_serving_brokers", return_value=(first,))
    stub(stage, "workload", return_value=MagicMock(spec=Workload))
    for method in ("quorum", "mirrored"):
        stub(stage, method, side_effect=lambda name, home: name)
    for method in ("add_backlog", "verify_service"):
        stub(stage, method, side_effect=getattr(steps, method))
    stub(stage.chaos, "inject", side_effect=steps.inject)
    monkeypatch.setattr(Cluster, "replicas", Mock(return_value=Mock(in_sync=frozenset({first.name, second.name}))))
    monkeypatch.setattr(Cluster, "await_leader", Mock(return_value=second))
    monkeypatch.setattr(node_tests, "await_victim_marked_down", steps.await_victim_marked_down)
    monkeypatch.setattr(node_tests, "await_lasting_service", steps.await_lasting_service)
    monkeypatch.setattr(node_tests, "omit_attempts_routed_to_victim", Mock())
    return stage


def test_kill_strikes_the_loaded_broker_and_outlasts_the_reaction(stage, steps):
    with recording() as verdicts:
        run_scenario(stage)

    assert [name for name, _, _ in steps.mock_calls] == [
        "add_backlog",
        "inject",
        "inject().__enter__",
        "await_victim_marked_down",
        "await_lasting_service",
        "inject().__exit__",
        "verify_service",
    ]
    (kill,) = steps.inject.call_args.args
    assert (kill.targets, kill.is_crash) == (("rmq1",), True)
    assert [verdict.checker for verdict in verdicts] == ["a_mirror_in_sync_is_promoted", "another_leader_is_elected"]


@pytest.mark.parametrize(
    ("leader", "failed"),
    [(2, ["a_mirror_in_sync_is_promoted"]), (0, ["a_mirror_in_sync_is_promoted", "another_leader_is_elected"])],
    ids=["unsynchronised", "the victim"],
)
def test_wrong_leader_fails(stage, leader, failed):
    Cluster.await_leader.return_value = stage.cluster.nodes[leader]

    with pytest.raises(InvariantNotUpheld) as raised:
        run_scenario(stage)

    assert [verdict.checker for verdict in raised.value.verdicts if verdict.outcome is Outcome.BROKEN] == failed
