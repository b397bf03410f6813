"""The upgrade of one broker: its completion, its new container, the rebuild and the old log."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any, cast

import pytest

from pytest_rmqha.backends.common.member_logs import MemberLogs, between
from pytest_rmqha.backends.containers.next_version import NextVersion
from pytest_rmqha.backends.containers.project import DATA, add_data_volume
from pytest_rmqha.backends.containers.stack import Stack
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.cluster import Node
from pytest_rmqha.config.loading.site_settings import SiteSettings
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld
from pytest_rmqha.execution.leasing import lease
from pytest_rmqha.expectations.series import Series
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.upgrade import upgraded
from pytest_rmqha.topology import BrokerSpec, Topology
from tests.support.fakes import FakeClient, FakeClock, FakeStack, World

ONE = Topology("one", (BrokerSpec("rmq1", "rmq1", "198.18.40.40"),), (), None, "198.18.40.0/24", "198.18.40.1", "s")


def test_upgrade_ends_when_the_broker_reports_another_version() -> None:
    world, put = World(), list[Node]()
    victim = world.nodes[0]
    fault = upgraded(world.cluster, victim, put.append)

    fault.inject()
    world.loses(victim)
    assert fault.in_effect()
    assert put == []

    fault.heal()
    fault.heal()
    world.finds(victim)
    assert (put, victim.state()) == ([victim], "running")
    assert not fault.is_gone(), "it came back with its old version"

    world.apis[0].version = "3.11.28"
    assert fault.is_gone()


def test_new_version_that_does_not_start_fails_with_its_last_log_lines() -> None:
    world, fake_clock = World(), FakeClock(stride=5)
    victim, chaos = world.nodes[0], Chaos(world.timeline, clock=fake_clock.now, sleep=fake_clock.sleep)
    fake_clock.then = lambda: world.loses(victim)
    world.containers.lines["rmq1"] = ["unknown key cluster_formation.randomized_startup_delay_range.min"]

    def ends_at_once() -> None:
        world.containers.kill("rmq1")

    message = r"rmq1 failed to boot after the upgrade(?s:.*)unknown key"
    fault = upgraded(world.cluster, victim, lambda _: None)
    with pytest.raises(InvariantNotUpheld, match=message), chaos.inject(fault):
        fake_clock.then = ends_at_once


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
    world, put = World(), list[Node]()
    fault = upgraded(world.cluster, world.nodes[0], put.append)

    fault.heal()

    assert put == []
    assert fault.is_gone()


def test_an_upgraded_stack_is_built_again_for_the_next_scenario() -> None:
    world = World()
    stack = FakeStack(world, FakeClient())
    with lease(stack, "test_upgrade", lambda: Chaos(stack.timeline)) as stage:
        with pytest.raises(HarnessError, match="--rmq-upgrade-to is not set"):
            _ = stage.upgrade_series
        stack.upgrade_series = Series("3.11")
        assert stage.upgrade_series.name == "3.11"
        stage.upgrade(world.nodes[1])

    assert (stack.upgraded, stack.needs_rebuild) == (["rmq2"], True)


class Engine:
    """Simulates the container of rmq1, whose rabbitmq user has another uid after the replacement."""

    def __init__(self, before: int, after: int) -> None:
        self.numbers = [before, after]
        self.clock = RemoteClock()
        self.done: list[str] = []

    def container(self, _service):
        return SimpleNamespace(attrs={"Config": {"User": ""}})

    def read(self, _service: str, path: str) -> bytes:
        assert path == "/etc/passwd"
        return f"rabbitmq:x:{self.numbers[0]}:{self.numbers[0]}::/:/bin/sh\n".encode()

    def logs(self, service: str, **_: object) -> str:
        return f"2026-12-23T04:00:00.1Z {service} says goodbye\n"

    def forget(self) -> None:
        self.numbers = self.numbers[1:]
        self.done.append("forget")

    def put(self, service: str, files: list[Any]) -> None:
        self.done.append(f"{service}: {' '.join(f'{file.path} ({file.uid})' for file in files)}")

    def holds(self, _service: str, _path: str) -> bool:
        return True

    def on_host_of(self, service: str, *command: str) -> None:
        self.done.append(f"host of {service}: {' '.join(command)}")


def replaced(engine: Engine) -> Any:
    images = {"rmq2": "new:1"}

    def replace(service: str) -> None:
        engine.done.append(f"replace {service}: {sorted(images.items())}")

    stack = SimpleNamespace(
        engine=engine,
        topology=ONE,
        composition=SimpleNamespace(service_images=images, image_of=images.get),
        images={"broker": "old:1"},
        configuration=SimpleNamespace(needs_cookie=True, site=SiteSettings(), deployment=None),
        rolls_out=False,
        project=SimpleNamespace(replace=replace),
        logs=MemberLogs(ONE, cast(Any, engine), cast(Any, None)),
        secrets=SimpleNamespace(cookie="c", admin="a"),
        next_version=NextVersion("new:1", Series("4.2"), {"rmq1": []}),
    )
    Stack.upgrade(cast(Any, stack), "rmq1")
    return stack


def test_new_container_keeps_the_cookie_the_data_and_earlier_upgrades() -> None:
    engine = Engine(999, 100)
    stack = replaced(engine)

    assert engine.done == [
        "replace rmq1: [('rmq1', 'new:1'), ('rmq2', 'new:1')]",
        "forget",
        "rmq1: /run/rmqha/admin (0) /var/lib/rabbitmq/.erlang.cookie (100)",
        "host of rmq1: chown -R 100:100 /var/lib/rabbitmq",
    ]
    assert stack.logs.earlier["rmq1"].endswith("rmq1 says goodbye\n")


def test_data_that_has_its_owner_already_is_left_alone() -> None:
    engine = Engine(999, 999)
    replaced(engine)
    assert not any("chown" in did for did in engine.done)


def test_without_a_next_version_nothing_is_replaced() -> None:
    with pytest.raises(HarnessError, match="--rmq-upgrade-to is not set"):
        Stack.upgrade(cast(Any, SimpleNamespace(next_version=None)), "rmq1")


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
def test_a_broker_without_a_volume_of_its_own_for_its_data_gets_one(
    service: dict[str, Any], sources: list[str], declared: bool
) -> None:
    document = {"services": {"rmq1": service}}
    add_data_volume(document, "rmq1")

    assert [mount["source"] for mount in service.get("volumes", ())] == sources
    assert ("rmqha-data-rmq1" in document.get("volumes", ())) is declared
