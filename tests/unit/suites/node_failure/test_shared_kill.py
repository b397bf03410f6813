"""Sharing a kill gives the stack neither more nor less time to fail over."""

from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base import clock, waiting
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoVerdict
from suites.node_failure import leader_killed
from suites.replication import test_mirror_synchronisation as mirror_tests

CONFIRMED_AT = 100.0
STEPS = (
    "_declare_queues",
    "try_declarations",
    "declare_everything",
    "await_reconnected_after_kill",
    "await_lasting_service",
)
SUMMARIES = (
    "omit_attempts_routed_to_victim",
    "find_misrouted",
    "find_disconnected",
    "read_exports",
    "find_stream",
    "default_publisher",
)


@pytest.fixture(autouse=True)
def _omit_steps_that_need_a_cluster(monkeypatch):
    for name in (*STEPS, *SUMMARIES):
        monkeypatch.setattr(leader_killed, name, MagicMock())


@pytest.fixture
def observe(monkeypatch):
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


def test_mirror_in_doubt_leaves_its_scenario_undecided(monkeypatch):
    monkeypatch.setattr(mirror_tests, "judge", MagicMock())
    kill = MagicMock(may_be_replaced_late=True)

    with pytest.raises(NoVerdict, match="run S10 alone"):
        mirror_tests.test_killed_mirror_is_replaced_under_ha_mode_exactly(MagicMock(return_value=kill))


def test_fault_lasts_until_the_balancers_have_reacted(observe):
    observe(hand_over=0)

    leader_killed.await_lasting_service.assert_called_once()
