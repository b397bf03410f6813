"""Sharing a kill gives the stack neither more nor less time to fail over."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base import clock, waiting
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoVerdict

CONFIRMED_AT = 100.0
SUMMARIES = ("omit_attempts_routed_to_victim", "find_misrouted", "_find_disconnected", "read_exports", "find_stream")


@pytest.fixture
def leader_killed(monkeypatch):
    """Return the experiment's module, without the steps that need a cluster."""
    module = importlib.import_module("suites.node_failure.leader_killed")
    steps = (
        "_declare_queues",
        "default_publisher",
        "unreplicated_queues",
        "declare_everything",
    )
    for name in (*steps, "_await_reconnected", "await_lasting_service", *SUMMARIES):
        monkeypatch.setattr(module, name, MagicMock())
    return module


@pytest.fixture
def observe(leader_killed, monkeypatch):
    """Return a function that observes a kill, and returns the stage and the outage."""

    def run(*, hand_over, mirror_takes=0):
        now = MagicMock(return_value=CONFIRMED_AT + hand_over)
        monkeypatch.setattr(clock, "now", now)

        def await_replicas(*_arguments, limit):
            assert limit == 15
            now.return_value += mirror_takes

        monkeypatch.setattr(leader_killed, "await_replicas", await_replicas)
        events = [MagicMock(kind=kind, at=CONFIRMED_AT) for kind in (EventKind.FAULT_INJECTED, EventKind.FAULT_SEEN)]
        stage = MagicMock(events=events, started=0.0, is_companion=hand_over > 0)
        steps = leader_killed.LEADER_KILL.steps(stage, MagicMock())
        with steps.running():
            steps.during_fault()
        return stage, steps.result

    return run


@pytest.mark.parametrize(("hand_over", "scale", "expected"), [(0, 1, 15), (4, 1, 11), (4, 2, 26), (4, 0.1, 0)])
def test_waits_for_leaders_are_shortened_by_the_hand_over(observe, monkeypatch, hand_over, scale, expected):
    monkeypatch.setattr(waiting._Process, "scale", scale)

    stage, _ = observe(hand_over=hand_over)

    assert [wait.kwargs["within"].seconds for wait in stage.cluster.await_leader.call_args_list] == [expected] * 2


@pytest.mark.parametrize(("hand_over", "mirror_takes", "expected"), [(4, 10, False), (4, 13, True), (0, 15.1, False)])
def test_mirror_is_in_doubt_only_if_the_hand_over_may_have_helped(observe, hand_over, mirror_takes, expected):
    _, outage = observe(hand_over=hand_over, mirror_takes=mirror_takes)

    assert outage.may_be_replaced_late is expected


def test_mirror_in_doubt_leaves_its_scenario_undecided(leader_killed, monkeypatch):
    suite = importlib.import_module("suites.replication.test_mirror_synchronisation")
    for name in ("judge", "verify"):
        monkeypatch.setattr(suite, name, MagicMock())
    kill = MagicMock(may_be_replaced_late=True)

    with pytest.raises(NoVerdict, match="run S10 alone"):
        suite.test_killed_mirror_is_replaced_under_ha_mode_exactly(lambda _experiment: kill, None)


def test_fault_lasts_until_the_balancers_have_reacted(leader_killed, observe):
    observe(hand_over=0)

    leader_killed.await_lasting_service.assert_called_once()
