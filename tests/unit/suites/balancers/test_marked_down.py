"""A broker counts as DOWN only when all its relevant servers are DOWN on every balancer."""

from __future__ import annotations

import contextlib
import functools
import importlib
import math
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock, Mock

import pytest

from pytest_rmqha.base import clock, waiting
from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.errors import NoVerdict
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.testing import balancer_host_killed, keepalived_stopped
from tests.support.doubles.fake_statistics import PageWithAddresses
from tests.support.doubles.fakes import FakeClock, World
from tests.support.stages import make_stage

AMQP, WEB = "198.18.2.3:5672", "198.18.2.3:15672"


@pytest.fixture
def experiment(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return an importer of experiment modules whose waits use a fake clock."""
    fake_clock = FakeClock()
    monkeypatch.setattr(clock, "now", fake_clock.now)

    def imported(name: str) -> Any:
        module = importlib.import_module(name)
        patched = functools.partial(waiting.await_match, clock=fake_clock.now, sleep=fake_clock.sleep)
        monkeypatch.setattr(module, "await_match", patched, raising=False)
        monkeypatch.setattr(waiting, "await_match", patched)
        return module

    return imported


def balancers(world: World, amqp: str, web: str) -> list[Any]:
    """Return two balancers with AMQP and management servers for rmq3, under other names."""
    servers = {"rabbit/n3": (amqp, AMQP), "web/n3": (web, WEB)}
    return [replace(b, page=PageWithAddresses(servers)) for b in world.balancers]


def test_a_frozen_broker_counts_as_down_by_its_amqp_servers_alone(experiment: Any) -> None:
    world, experiments = World(), experiment("suites.balancers.test_failover")
    both = balancers(world, "DOWN", "UP")
    servers = {b: experiments.amqp_servers(b, world.nodes[2]) for b in both}

    assert set(servers.values()) == {frozenset({"rabbit/n3"})}
    assert experiments.await_down(servers, since=98.0) == {"lb1": 2.0, "lb2": 2.0}


def test_management_down_does_not_count_while_amqp_is_up(experiment: Any) -> None:
    world, experiments = World(), experiment("suites.balancers.test_failover")
    both = balancers(world, "UP", "DOWN")

    down_after = experiments.await_down({b: experiments.amqp_servers(b, world.nodes[2]) for b in both}, since=98.0)

    assert down_after == {"lb1": math.inf, "lb2": math.inf}


def test_broker_without_a_haproxy_server_is_undecided(experiment: Any) -> None:
    world = World()

    with pytest.raises(NoVerdict, match=r"lb1 has no server at 198\.18\.2\.1"):
        experiment("suites.balancers.test_failover").amqp_servers(balancers(world, "UP", "UP")[0], world.nodes[0])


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
def test_a_killed_broker_is_down_when_the_last_of_its_servers_is(
    experiment: Any, down_at: dict[str, float], after: float
) -> None:
    stage = make_stage()
    stage.timeline.add(EventKind.FAULT_INJECTED, "killed", at=50)
    for server, at in down_at.items():
        mark_down(stage, server, at)

    down_after = experiment("suites.node_failure.leader_killed").await_marked_down(
        stage, {"lb1": frozenset({"rabbit/n3", "web/n3"})}
    )

    assert down_after == {"lb1": after}


@pytest.mark.parametrize(("server", "expected"), [("lb1/rabbit/n3", True), ("lb1/rabbit/n1", False)])
def test_only_the_victims_own_servers_may_be_down(experiment: Any, server: str, expected: bool) -> None:
    victim_servers = {"lb1": frozenset({"rabbit/n3"})}
    experiments = experiment("suites.node_failure.leader_killed")
    stage = make_stage()
    mark_down(stage, server, at=1)

    assert experiments.only_victim_was_down(stage, victim_servers) is expected


def test_slow_check_of_another_port_is_a_known_risk(experiment: Any) -> None:
    suite = experiment("suites.balancers.test_failover")

    (note,) = suite.describe_late_ports({"lb1": 24.0, "lb2": 2.0}, waiting.seconds(15))

    assert note.kind == suite.KNOWN_RISK
    assert note.text.endswith("(lb1: 24.0 s)")
    assert suite.describe_late_ports({"lb2": 2.0}, waiting.seconds(15)) == []


@pytest.mark.parametrize(
    ("amqp", "mqtt", "expected"), [(2.0, 2.0, []), (24.0, 2.0, ["dead broker"]), (2.0, 24.0, ["dead plugin port"])]
)
def test_slow_check_of_a_messaging_port_fails_and_is_blamed(experiment: Any, amqp, mqtt, expected) -> None:
    kill = SimpleNamespace(
        slowest_detection={"lb1": amqp}, backend_down_after={"lb1": amqp}, plugin_ports_detection={"lb1": mqtt}
    )
    symptoms = []

    verdict = experiment("suites.balancers.test_failover").check_killed_broker_is_down(
        kill, waiting.seconds(15), lambda symptom, host: symptoms.append(symptom)
    )

    assert verdict.outcome is (Outcome.BROKEN if expected else Outcome.HELD)
    assert symptoms == expected


@pytest.mark.parametrize("is_late", [False, True])
def test_late_takeover_keeps_haproxy_from_being_blamed_for_the_wait(experiment: Any, monkeypatch, is_late) -> None:
    balancers = experiment("suites.balancers.test_failover")
    blamed = []
    monkeypatch.setattr(balancers, "build_connection_checker", lambda *_, symptoms: blamed.extend(symptoms))
    monkeypatch.setattr(balancers, "build_checkers", lambda *_, symptoms: ())
    monkeypatch.setattr(balancers, "verify", lambda *_: None)
    stage = Mock(balancers=(), **{"chaos.confirmed": [Mock(rules_out=(), kinds=())]})

    balancers.judge_clients(stage, None, is_late=is_late)

    assert ("connections served" in blamed) != is_late


@pytest.mark.parametrize(
    ("make_fault", "shares_host", "expected"),
    [(balancer_host_killed, True, True), (balancer_host_killed, False, False), (keepalived_stopped, True, False)],
)
def test_only_the_kill_of_a_shared_host_strikes_a_broker_too(experiment, make_fault, shares_host, expected):
    world = World()
    holder = world.balancers[0]
    stage = Mock(balancers=world.balancers)
    stage.cluster.nodes = [Mock(address=holder.address)] if shares_host else world.nodes
    stage.chaos.confirmed = [make_fault(holder, world.vip)]

    assert experiment("suites.balancers.test_failover").has_killed_broker(stage) is expected


@pytest.mark.parametrize("has_settled", [True, False])
def test_freeze_is_undecided_unless_the_other_brokers_were_checked(experiment, monkeypatch, has_settled):
    module = experiment("suites.balancers.test_failover")
    for step in (
        *("choose_victim", "freeze_broker", "find_event", "note_pending_detection", "list_untried_standbys"),
        *("list_other_servers", "find_slowest_detections", "check_frozen_broker_is_down", "judge"),
    ):
        monkeypatch.setattr(module, step, MagicMock())
    monkeypatch.setattr(module, "await_down", lambda *_: {"lb1": 2.0})
    monkeypatch.setattr(module, "await_reconnected", lambda *_: {"client"})
    monkeypatch.setattr(module, "watch_survivors", lambda *_: Mock(down=set(), has_settled=has_settled))
    stage = MagicMock(**{"place_publishers.return_value": ("client",)})

    with contextlib.nullcontext() if has_settled else pytest.raises(NoVerdict):
        module.test_a_frozen_broker_is_marked_down_and_its_clients_move(stage, Mock())

    stage.verify_service.assert_called_once()
