"""A broker that does not shut down is killed and reported, and the scenario goes on."""

import importlib
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base.timeline import Event, EventKind
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.checkers.audit.forced_stops import list_forced_stop_notes
from pytest_rmqha.checkers.availability.availability import (
    new_connections_are_served_within,
    publishing_stalls_for_at_most,
)
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.faults.cluster import stopped_at_once, stopped_whole
from pytest_rmqha.faults.node import restarted, stopped
from pytest_rmqha.model.findings.notes import KNOWN_RISK, Note
from pytest_rmqha.plugin.runtest import observations
from pytest_rmqha.workload.fault_intervals import list_grace_periods
from pytest_rmqha.workload.history import Connect, History, TrafficGap
from tests.support.doubles.fakes import World

KILLED = "did not shut down within 30 s of SIGTERM and had to be killed"
STOPS = {
    "stopped": lambda cluster: stopped(cluster, cluster.nodes[1]),
    "restarted": lambda cluster: restarted(cluster, cluster.nodes[1]),
    "in_turn": lambda cluster: stopped_whole(cluster, stop=cluster.nodes, start=cluster.nodes),
    "at_once": stopped_at_once,
}


def forced_stop(broker, at):
    return Event(at, EventKind.FORCED_STOP, broker, KILLED, {"took": 30})


@pytest.mark.parametrize("name", STOPS)
def test_stop_goes_on_and_names_the_broker_that_was_killed(name):
    world = World()
    world.containers.deaf.add("rmq2")
    fault = STOPS[name](world.cluster)

    fault.inject()

    assert set(world.containers.graces) == set(fault.targets)
    assert list_forced_stop_notes(world.timeline.events) == [Note(KNOWN_RISK, KILLED, ("rmq2",))]


def test_broker_that_was_dead_already_is_not_reported():
    world = World()
    world.containers.deaf.add("rmq1")
    world.nodes[0].kill()

    world.nodes[0].stop()

    assert list_forced_stop_notes(world.timeline.events) == []


def test_scenario_reports_only_its_own_forced_stops(monkeypatch):
    notes = []
    monkeypatch.setattr(observations, "add_notes", lambda _item, *added: notes.extend(added))
    monkeypatch.setattr(observations, "present", MagicMock(side_effect=OSError("no chart")))
    observed = MagicMock(events=[forced_stop("rmq1", 10), forced_stop("rmq3", 110)], began=100)

    observations.report_observation(MagicMock(), observed)

    assert notes == [Note(KNOWN_RISK, KILLED, ("rmq3",))]


@pytest.mark.parametrize("make_checker", [publishing_stalls_for_at_most, new_connections_are_served_within])
@pytest.mark.parametrize(("stops_cluster", "counted"), [(True, 111), (False, 140)])
def test_grace_period_is_deducted_once_and_only_from_a_stop_of_the_cluster(make_checker, stops_cluster, counted):
    events = [
        Event(8, EventKind.FAULT_INJECTED, "stop"),
        forced_stop("rmq1", 8),
        forced_stop("rmq2", 9),
        Event(40, EventKind.FAULT_SEEN, "stop", data={"stops_cluster": stops_cluster}),
    ]
    history = History(
        streams=(MagicMock(**{"confirmed.count.return_value": 1}),),
        gaps=(TrafficGap("p", "publish", 10, 150),),
        connects=(Connect("p", 10, 1, ok=False), Connect("p", 149, 1, ok=True)),
        window=(0, 200),
        grace_periods=list_grace_periods(0, events),
    )

    assert make_checker(seconds(120))(history).measured == counted


def test_scenario_about_a_graceful_stop_is_undecided_after_a_kill():
    require_graceful_stops = importlib.import_module("pytest_rmqha.probes.events").require_graceful_stops
    require_graceful_stops([Event(1, EventKind.FAULT_INJECTED, "stop")])

    with pytest.raises(NoVerdict, match=f"rmq1 {KILLED}"):
        require_graceful_stops([forced_stop("rmq1", 1)])
