"""A copy that stays split is repaired, so that its queues can be read. The need for that is a failure."""

from unittest.mock import MagicMock

import pytest

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.model.findings.problems import Problem
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.brokers import split
from pytest_rmqha.stack.node import STRATEGY, Node
from pytest_rmqha.stack.steady import SteadyState
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage


def answer_queries(monkeypatch, strategy, is_healing=lambda _node: "false"):
    monkeypatch.setattr(Node, "evaluate", lambda node, query: strategy if STRATEGY in query else is_healing(node))


@pytest.mark.parametrize(
    ("strategy", "stays_split", "is_disposable", "expected"),
    [
        ("ignore", True, True, ["rmq1"]),
        ("autoheal", True, True, ["rmq1"]),
        ("autoheal", False, True, []),
        ("pause_minority", True, True, []),
        ("{pause_if_all_down,[rabbit@host11],ignore}", True, True, ["rmq1"]),
        ("{pause_if_all_down,[rabbit@host1],ignore}", True, True, []),
        ("ignore", True, False, []),
    ],
)
def test_only_the_minority_of_a_split_copy_is_restarted(monkeypatch, strategy, stays_split, is_disposable, expected):
    FakeClock(stride=10).install(monkeypatch)
    world = World()
    answer_queries(monkeypatch, strategy)
    minority = frozenset(world.names[:1])
    majority = frozenset(world.names[1:])
    restarted = []
    monkeypatch.setattr(Node, "running_peers", lambda node: minority if node.name in minority else majority)
    monkeypatch.setattr(Node, "start", lambda node: restarted.append(node.service))
    stage = make_stage(world, is_disposable=is_disposable)
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: not stays_split)
    repair = split.SplitRepair.install(stage)

    repair.stage.chaos.amend(cut).heal()

    verdicts = split.check_no_repair(repair.reason, lambda _symptom: None)
    assert cut.heal.called
    assert restarted == expected
    assert [verdict.outcome for verdict in verdicts] == ([Outcome.BROKEN] if expected else [])


@pytest.mark.parametrize(
    ("healing_polls", "reason"), [(2, ""), (9, "autoheal had not finished after 60 s; the run restarted no broker")]
)
def test_heal_lasts_until_autoheal_has_ended_even_if_the_cluster_looks_whole(monkeypatch, healing_polls, reason):
    FakeClock(stride=10).install(monkeypatch)
    world = World()
    answers_of_winner = ["true"] * healing_polls

    def is_healing(node):
        return answers_of_winner.pop() if node is world.nodes[1] and answers_of_winner else "false"

    answer_queries(monkeypatch, "autoheal", is_healing)
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: True)
    repair = split.SplitRepair.install(make_stage(world))

    repair.stage.chaos.amend(cut).heal()

    assert not answers_of_winner
    assert repair.reason == reason


def test_broker_that_cannot_be_asked_about_autoheal_does_not_count_as_healed(monkeypatch):
    FakeClock(stride=10).install(monkeypatch)
    is_healing = MagicMock(side_effect=[ToolFailed("the node is stopping"), "false", "false", "false"])
    answer_queries(monkeypatch, "autoheal", is_healing)
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: True)
    repair = split.SplitRepair.install(make_stage(World()))

    repair.stage.chaos.amend(cut).heal()

    assert is_healing.call_count == 4
    assert not repair.reason


def test_lasting_failure_of_the_query_is_not_blamed_on_the_stack(monkeypatch):
    FakeClock(stride=10).install(monkeypatch)
    answer_queries(monkeypatch, "autoheal", MagicMock(side_effect=ToolFailed("the engine does not answer")))
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: True)
    repair = split.SplitRepair.install(make_stage(World()))

    with pytest.raises(ToolFailed, match="the engine does not answer"):
        repair.stage.chaos.amend(cut).heal()

    assert not repair.reason


@pytest.mark.parametrize("is_healthy", [True, False])
def test_repaired_stack_is_rebuilt_only_if_it_is_not_healthy(monkeypatch, is_healthy):
    FakeClock(stride=10).install(monkeypatch)
    world = World()
    answer_queries(monkeypatch, "ignore")
    stage = make_stage(world)
    monkeypatch.setattr(SteadyState, "problems", lambda *_, **__: [] if is_healthy else [Problem("no leader")])
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: False)

    with stage.clean_up:
        split.SplitRepair.install(stage)
        stage.chaos.amend(cut).heal()

    assert stage.lease.is_discarded
    assert stage.lease.is_rebuild_requested is not is_healthy


@pytest.mark.parametrize(
    ("strategy", "joined_peers", "state", "ends_early"),
    [
        ("ignore", "[rabbit@host1]", "running", True),
        ("autoheal", "booting", "exited", True),
        ("ignore", "booting", "running", False),
        ("autoheal", "[rabbit@host1]", "running", False),
        ("ignore", "[rabbit@host1,rabbit@host2,rabbit@host3]", "running", False),
    ],
)
def test_wait_for_a_rejoin_ends_once_it_cannot_succeed(monkeypatch, strategy, joined_peers, state, ends_early):
    clock = FakeClock(stride=2)
    clock.install(monkeypatch)
    world = World()
    answer_queries(monkeypatch, strategy, lambda _node: joined_peers)
    monkeypatch.setattr(Node, "running_peers", lambda node: frozenset([node.name]))
    monkeypatch.setattr(Node, "start", lambda node: world.containers.states.update({node.service: state}))
    cut = Fault("cut", inject=MagicMock(), heal=MagicMock(), in_effect=bool, is_gone=lambda: False, gone_within=0)
    began = clock.at

    repaired = split.SplitRepair.install(make_stage(world)).stage.chaos.amend(cut)
    repaired.heal()

    assert (clock.at - began < 20) is ends_early
    if ends_early:
        assert repaired.explain_no_recovery()


def test_cut_that_the_scenario_injects_is_healed_with_the_repair(monkeypatch):
    FakeClock(stride=10).install(monkeypatch)
    answer_queries(monkeypatch, "ignore")
    stage = make_stage(World())
    inject = MagicMock()
    cut = Fault("cut", inject, heal=MagicMock(), in_effect=lambda: inject.called, is_gone=lambda: False, gone_within=0)
    repair = split.SplitRepair.install(stage)

    with stage.chaos.inject(cut):
        assert not repair.reason

    assert repair.reason
    assert not stage.chaos.active
