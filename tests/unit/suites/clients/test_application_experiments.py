"""Where the experiments aim their faults, and when they inject none."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.stack.applications.activity import PUBLISH, Activity, Connection, Counter
from pytest_rmqha.stack.applications.profile import LISTEN, SUBSCRIBE, Duty, Profile

ORDERS = ("vhost", "orders")


@pytest.fixture
def experiments():
    return importlib.import_module("test_10_application")


def build_stage(profile):
    stage = MagicMock(objectives=Objectives())
    stage.events = [MagicMock(spec=Event, kind=kind, at=1.0) for kind in ("fault.injected", "fault.healed")]
    application = stage.start_application.return_value
    application.profile, application.read.return_value = profile, profile.activity
    application.check_recovery.side_effect = lambda *_, **__: [Verdict(Outcome.HELD, "application_is_running", "")]
    application.check_connections.return_value = application.check_messages.return_value = []
    return stage


def build_publishers(*nodes):
    connections = tuple(Connection(node, "shop", node, "198.18.0.2", 5) for node in nodes)
    counters = tuple(Counter(connection, connection.id, PUBLISH, ("vhost", ""), 9) for connection in connections)
    return Profile({Duty("shop", PUBLISH): 0}, activity=Activity(connections, counters))


@pytest.mark.parametrize(
    ("experiment", "profile", "reason"),
    [
        (
            "test_application_recovers_from_a_memory_alarm",
            Profile({Duty("a", SUBSCRIBE, ORDERS): 0}),
            "publishes steadily",
        ),
        ("test_application_recovers_when_its_queue_leader_is_killed", Profile({Duty("a", LISTEN): 0}), "uses a queue"),
    ],
)
def test_a_fault_that_cannot_affect_the_application_does_not_apply(experiments, experiment, profile, reason):
    stage = build_stage(profile)

    with pytest.raises(pytest.skip.Exception, match=reason):
        getattr(experiments, experiment)(MagicMock(), stage, MagicMock())

    stage.chaos.inject.assert_not_called()


@pytest.mark.parametrize(("brokers", "missed"), [(1, []), (3, []), (4, [("the connection of shop to rmq3",)])])
def test_the_broker_of_each_working_connection_is_killed(experiments, monkeypatch, brokers, missed):
    nodes, victims = [f"rmq{number}" for number in range(brokers)], []
    stage = build_stage(build_publishers(*nodes))
    stage.cluster.node.side_effect = lambda name: type("Node", (), {"name": name})
    monkeypatch.setattr(experiments, "killed", lambda cluster, node: victims.append(node.name))

    notes = []
    experiments.test_application_recovers_when_its_broker_is_killed(stage, lambda *new_notes: notes.extend(new_notes))

    assert (victims, [note.names for note in notes]) == (nodes[:3], missed)


def test_an_idle_connection_through_the_vip_holder_proves_nothing(experiments):
    profile = build_publishers("rmq1")
    stage, idle = build_stage(profile), Connection("idle", "shop", "rmq1", "198.18.0.11", 5)
    stage.vip.holder.return_value.address = idle.peer
    activity = Activity((*profile.activity.connections, idle), profile.activity.counters)
    stage.start_application.return_value.read.return_value = activity

    with pytest.raises(NoVerdict, match="no working connection"):
        experiments.test_application_recovers_when_the_vip_holder_is_killed(stage, MagicMock())


def test_messages_are_checked_although_the_alarm_blocked_no_publisher(experiments, monkeypatch):
    stage = build_stage(build_publishers("rmq1"))
    for name in ("hold_fault", "poll_until"):
        monkeypatch.setattr(experiments, name, MagicMock())

    with pytest.raises(NoVerdict, match="did not block"):
        experiments.test_application_recovers_from_a_memory_alarm(MagicMock(), stage, MagicMock())

    stage.start_application.return_value.check_messages.assert_called_once()
