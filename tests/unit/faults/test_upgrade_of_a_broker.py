"""The upgrade of one broker: its completion, the rebuild and the old log."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from pytest_rmqha.backends.common.member_logs import between
from pytest_rmqha.backends.containers.members.project import DATA, add_data_volume
from pytest_rmqha.errors import InvariantNotUpheld
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.upgrade import upgraded
from pytest_rmqha.stack.cluster import Node
from tests.support.doubles.fakes import FakeClock, World


def test_upgrade_ends_when_the_broker_reports_another_version() -> None:
    world, upgraded_nodes = World(), list[Node]()
    victim = world.nodes[0]
    fault = upgraded(world.cluster, victim, upgraded_nodes.append)

    fault.inject()
    world.loses(victim)
    assert fault.in_effect()
    assert upgraded_nodes == []

    fault.heal()
    fault.heal()
    world.finds(victim)
    assert (upgraded_nodes, victim.state()) == ([victim], "running")
    assert not fault.is_gone(), "it came back with its old version"

    world.apis[0].version = "3.11.28"
    assert fault.is_gone()


def test_new_version_that_does_not_start_fails_with_its_last_log_lines() -> None:
    world, fake_clock = World(), FakeClock(stride=5)
    victim, chaos = world.nodes[0], Chaos(world.timeline, clock=fake_clock.now, sleep=fake_clock.sleep)
    fake_clock.then = lambda: world.loses(victim)
    world.containers.lines["rmq1"] = ["unknown key cluster_formation.randomized_startup_delay_range.min"]

    def exit_at_once() -> None:
        world.containers.kill("rmq1")

    message = r"rmq1 failed to boot after the upgrade(?s:.*)unknown key"
    fault = upgraded(world.cluster, victim, lambda _: None)
    with pytest.raises(InvariantNotUpheld, match=message), chaos.inject(fault):
        fake_clock.then = exit_at_once


def test_new_version_in_a_restart_loop_is_not_awaited() -> None:
    world = World()
    fault = upgraded(world.cluster, world.nodes[0], lambda _: None)
    fault.inject()
    world.loses(world.nodes[0])
    fault.heal()
    world.containers.lines["rmq1"] = ["unknown key", "start-broker: the broker ended with 1 by itself"] * 3

    with pytest.raises(InvariantNotUpheld, match="unknown key"):
        fault.is_gone()


def test_a_next_version_that_never_joins_is_the_stacks_failure_too() -> None:
    world, fake_clock = World(), FakeClock(stride=50)
    victim, chaos = world.nodes[0], Chaos(world.timeline, clock=fake_clock.now, sleep=fake_clock.sleep)
    fake_clock.then = lambda: world.loses(victim)

    message = r"the stack did not recover after the fault was removed: .*rmq1 stopped and upgraded"
    fault = upgraded(world.cluster, victim, lambda _: None)
    with pytest.raises(InvariantNotUpheld, match=message), chaos.inject(fault):
        pass
    assert chaos.active == ()


def test_a_broker_that_was_never_stopped_keeps_its_version() -> None:
    world, upgraded_nodes = World(), list[Node]()
    fault = upgraded(world.cluster, world.nodes[0], upgraded_nodes.append)

    fault.heal()

    assert upgraded_nodes == []
    assert fault.is_gone()


def test_log_of_a_replaced_container_is_kept_for_its_period() -> None:
    log = "2026-12-23T04:00:00.1Z early\n2026-12-23T04:00:10.9Z in time\n2026-12-23T04:00:20Z late\n"
    since, until = (datetime(2026, 12, 23, 4, 0, second, tzinfo=UTC) for second in (5, 15))

    assert between(log, since, until) == "2026-12-23T04:00:10.9Z in time\n"
    assert between(log, since).count("\n") == 2
    assert between("", since) == ""


@pytest.mark.parametrize(
    ("service", "sources", "declared"),
    [
        ({}, ["rmqha-data-rmq1"], True),
        ({"volumes": [{"type": "volume", "target": DATA}]}, ["rmqha-data-rmq1"], True),
        ({"volumes": [{"type": "volume", "source": "theirs", "target": DATA}]}, ["theirs"], False),
        ({"tmpfs": [DATA]}, [], False),
    ],
)
def test_broker_without_a_data_volume_gets_one(service: dict[str, Any], sources: list[str], declared: bool) -> None:
    document = {"services": {"rmq1": service}}
    add_data_volume(document, "rmq1")

    assert [mount["source"] for mount in service.get("volumes", ())] == sources
    assert ("rmqha-data-rmq1" in document.get("volumes", ())) is declared
