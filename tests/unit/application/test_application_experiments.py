"""Where the experiments aim their faults, and when they inject none."""

from unittest.mock import MagicMock

import pytest

from pytest_rmqha.application import aimed_faults, starting
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.stack.applications.activity import PUBLISH, Activity, Connection, Counter
from pytest_rmqha.stack.applications.application import Application
from pytest_rmqha.stack.applications.profile import LISTEN, SUBSCRIBE, Duty, Profile
from suites.application import test_recovery
from tests.support.doubles.fakes import World
from tests.support.stages import make_stage, stub

ORDERS = ("vhost", "orders")


@pytest.fixture
def stage(monkeypatch):
    monkeypatch.setattr(starting, "start_application", lambda stage: stage.applications[-1])
    stage = make_stage(World(size=4))
    stage.timeline.add(EventKind.FAULT_INJECTED, "fault")
    stage.timeline.add(EventKind.FAULT_HEALED, "fault")
    stub(stage.chaos, "inject")
    return stage


def add_application(stage, profile):
    """Return the application that the stage will start. It has this profile, and recovers from every fault."""
    application = MagicMock(spec=Application, profile=profile)
    application.read.return_value = profile.activity
    application.check_recovery.side_effect = lambda *_, **__: [Verdict(Outcome.HELD, "application_is_running", "")]
    application.check_connections.return_value = []
    application.check_messages.return_value = []
    stage.applications.append(application)
    return application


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
def test_a_fault_that_cannot_affect_the_application_does_not_apply(stage, experiment, profile, reason):
    add_application(stage, profile)

    with pytest.raises(pytest.skip.Exception, match=reason):
        getattr(test_recovery, experiment)(MagicMock(), stage, MagicMock())

    stage.chaos.inject.assert_not_called()


@pytest.mark.parametrize(("brokers", "missed"), [(1, []), (3, []), (4, [("the connection of shop to rabbit@host4",)])])
def test_the_broker_of_each_working_connection_is_killed(stage, monkeypatch, brokers, missed):
    nodes = [node.name for node in stage.cluster.nodes[:brokers]]
    victims = []
    add_application(stage, build_publishers(*nodes))
    monkeypatch.setattr(test_recovery, "killed", lambda cluster, node: victims.append(node.name))

    notes = []
    test_recovery.test_application_recovers_when_its_broker_is_killed(stage, lambda *new_notes: notes.extend(new_notes))

    assert (victims, [note.names for note in notes]) == (nodes[:3], missed)


def test_an_idle_connection_through_the_vip_holder_proves_nothing(stage):
    profile = build_publishers("rmq1")
    application = add_application(stage, profile)
    idle = Connection("idle", "shop", "rmq1", stage.vip.holder().address, 5)
    application.read.return_value = Activity((*profile.activity.connections, idle), profile.activity.counters)

    with pytest.raises(NoVerdict, match="no working connection"):
        test_recovery.test_application_recovers_when_the_vip_holder_is_killed(stage, MagicMock())


def test_messages_are_checked_although_the_alarm_blocked_no_publisher(stage, monkeypatch):
    application = add_application(stage, build_publishers("rmq1"))
    monkeypatch.setattr(aimed_faults, "hold_fault", MagicMock())
    monkeypatch.setattr(test_recovery, "poll_until", MagicMock())

    with pytest.raises(NoVerdict, match="did not block"):
        test_recovery.test_application_recovers_from_a_memory_alarm(MagicMock(), stage, MagicMock())

    application.check_messages.assert_called_once()
