"""A broker counts as DOWN only when all its relevant servers are DOWN on every balancer."""

from __future__ import annotations

import contextlib
import math
from dataclasses import replace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base import waiting
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.probes.balancers import marked_down
from pytest_rmqha.scenarios.stage import Stage
from suites.balancers import test_health_checks as health_checks
from tests.support.doubles.fake_statistics import PageWithAddresses
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage

AMQP, WEB = "198.18.2.3:5672", "198.18.2.3:15672"


@pytest.fixture(autouse=True)
def fake_clock(monkeypatch: pytest.MonkeyPatch) -> FakeClock:
    clock = FakeClock()
    clock.install(monkeypatch)
    return clock


def balancers(world: World, amqp: str, web: str) -> list[Any]:
    """Return two balancers with AMQP and management servers for rmq3, under other names."""
    servers = {"rabbit/n3": (amqp, AMQP), "web/n3": (web, WEB)}
    return [replace(b, page=PageWithAddresses(servers)) for b in world.balancers]


def test_a_frozen_broker_counts_as_down_by_its_amqp_servers_alone() -> None:
    world = World()
    both = balancers(world, "DOWN", "UP")
    servers = {b: marked_down.list_amqp_servers(b, world.nodes[2]) for b in both}

    assert set(servers.values()) == {frozenset({"rabbit/n3"})}
    assert marked_down.await_frozen_marked_down(servers, since=98.0) == {"lb1": 2.0, "lb2": 2.0}


def test_management_down_does_not_count_while_amqp_is_up() -> None:
    world = World()
    both = balancers(world, "UP", "DOWN")

    down_after = marked_down.await_frozen_marked_down(
        {b: marked_down.list_amqp_servers(b, world.nodes[2]) for b in both}, since=98.0
    )

    assert down_after == {"lb1": math.inf, "lb2": math.inf}


def test_broker_without_a_haproxy_server_is_undecided() -> None:
    world = World()

    with pytest.raises(NoVerdict, match=r"lb1 has no server at 198\.18\.2\.1"):
        marked_down.list_amqp_servers(balancers(world, "UP", "UP")[0], world.nodes[0])


def mark_down(stage: Stage, server: str, at: float) -> None:
    stage.timeline.add(EventKind.BACKEND, server, "DOWN", at=at, state="DOWN")


@pytest.mark.parametrize(
    ("down_at", "after"),
    [
        ({"lb1/rabbit/n3": 52, "lb1/web/n3": 59}, 9.0),
        ({"lb1/rabbit/n3": 52}, math.inf),
        ({"lb1/rabbit/n3": 49, "lb1/web/n3": 53}, math.inf),
        ({"lb2/rabbit/n3": 52, "lb2/web/n3": 53}, math.inf),
    ],
)
def test_a_killed_broker_is_down_when_the_last_of_its_servers_is(down_at: dict[str, float], after: float) -> None:
    stage = make_stage()
    stage.timeline.add(EventKind.FAULT_INJECTED, "killed", at=50)
    for server, at in down_at.items():
        mark_down(stage, server, at)

    down_after = marked_down.await_marked_down(stage, {"lb1": frozenset({"rabbit/n3", "web/n3"})})

    assert down_after == {"lb1": after}


@pytest.mark.parametrize(("server", "expected"), [("lb1/rabbit/n3", True), ("lb1/rabbit/n1", False)])
def test_only_the_victims_own_servers_may_be_down(server: str, expected: bool) -> None:
    victim_servers = {"lb1": frozenset({"rabbit/n3"})}
    stage = make_stage()
    mark_down(stage, server, at=1)

    assert marked_down.only_victim_was_down(stage, victim_servers) is expected


def test_slow_check_of_another_port_is_a_known_risk() -> None:

    (note,) = health_checks.describe_late_ports({"lb1": 24.0, "lb2": 2.0}, waiting.seconds(15))

    assert note.kind == health_checks.KNOWN_RISK
    assert note.text.endswith("(lb1: 24.0 s)")
    assert health_checks.describe_late_ports({"lb2": 2.0}, waiting.seconds(15)) == []


@pytest.mark.parametrize(
    ("amqp", "mqtt", "expected"), [(2.0, 2.0, []), (24.0, 2.0, ["dead broker"]), (2.0, 24.0, ["dead plugin port"])]
)
def test_slow_check_of_a_messaging_port_fails_and_is_blamed(amqp, mqtt, expected) -> None:
    detection = marked_down.Detection(amqp={"lb1": amqp}, plugins={"lb1": mqtt}, others={}, measured_amqp={"lb1": amqp})
    symptoms = []

    verdict = health_checks.check_killed_broker_is_down(
        detection, waiting.seconds(15), lambda symptom, host: symptoms.append(symptom)
    )

    assert verdict.outcome is (Outcome.BROKEN if expected else Outcome.HELD)
    assert symptoms == expected


@pytest.mark.parametrize("has_settled", [True, False])
def test_freeze_is_undecided_unless_the_other_brokers_were_checked(monkeypatch, has_settled):
    for step in (
        *("choose_victim", "freeze_broker", "find_event", "note_pending_detection", "list_untried_standbys"),
        *("list_other_servers", "find_slowest_detections", "check_frozen_broker_is_down", "judge"),
    ):
        monkeypatch.setattr(health_checks, step, MagicMock())
    monkeypatch.setattr(health_checks, "await_frozen_marked_down", lambda *_: {"lb1": 2.0})
    monkeypatch.setattr(health_checks, "await_moved_from_frozen", lambda *_: {"client"})
    monkeypatch.setattr(health_checks, "watch_survivors", lambda *_: Mock(down=set(), has_settled=has_settled))
    stage = MagicMock(**{"place_publishers.return_value": ("client",)})

    with contextlib.nullcontext() if has_settled else pytest.raises(NoVerdict):
        health_checks.test_a_frozen_broker_is_marked_down_and_its_clients_move(stage, Mock())

    stage.verify_service.assert_called_once()


def test_each_kind_of_server_has_its_own_detection_time() -> None:
    stage = make_stage(balancers=())
    stage.timeline.add(EventKind.FAULT_INJECTED, "killed", at=50)
    mark_down(stage, "lb1/mqtt/n3", at=53)
    mark_down(stage, "lb1/web/n3", at=57)
    servers = marked_down.VictimServers(
        all={}, amqp={}, plugins={"lb1": frozenset({"mqtt/n3"})}, others={"lb1": frozenset({"web/n3"})}
    )

    detection = marked_down.measure_detection(stage, servers, {"lb1": 2.0})

    assert (detection.amqp, detection.plugins, detection.others) == ({"lb1": 2}, {"lb1": 3}, {"lb1": 7})
