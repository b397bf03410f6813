"""Active/passive setups: which brokers are backups, whether they are ready, and the expected distribution."""

from __future__ import annotations

import importlib
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.scenarios.stage import Stage
from tests.mutation.scenarios import SUITES
from tests.support.fakes import World
from tests.support.rewritten import file

A, B, C = "rabbit@host1", "rabbit@host2", "rabbit@host3"


@pytest.fixture
def experiment(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.syspath_prepend(str(SUITES))
    return lambda name: importlib.import_module(f"experiments.{name}")


def stage(*backups: int, other: tuple[int, ...] | None = None) -> Any:
    """Return a stage.

    ``backups`` numbers the backup brokers on lb1, which holds the VIP, and ``other`` those on lb2.
    """
    world = World()
    files = {}
    for name, waiting in (("lb1", backups), ("lb2", backups if other is None else other)):
        servers = "".join(f" server rmq{n} rmq{n}:5672 check{' backup' * (n in waiting)}\n" for n in (1, 2, 3))
        files[name] = [file("haproxy.cfg", f"listen amqp\n bind :5672\n{servers}")]
        world.pages[name].servers = {f"amqp/rmq{n}": "UP" for n in (1, 2, 3)}
    stack = SimpleNamespace(config_files=files, vip=world.vip)
    fake_stage = SimpleNamespace(
        cluster=world.cluster, balancers=world.balancers, vip=world.vip, stack=stack, world=world
    )
    fake_stage.find_serving_balancers = lambda: Stage.find_serving_balancers(fake_stage)
    return fake_stage


@pytest.mark.parametrize(
    ("backups", "other", "waiting", "serving"),
    [
        ((), None, [], None),
        ((2, 3), None, ["rmq2", "rmq3"], "rmq1"),
        ((3,), None, ["rmq3"], None),
        ((1, 2), (), ["rmq1", "rmq2"], "rmq3"),
        ((), (1, 2), [], None),
    ],
)
def test_backups_are_read_from_the_vip_holder(
    experiment: Any, backups: tuple[int, ...], other: tuple[int, ...] | None, waiting: list[str], serving: str | None
) -> None:
    fake_stage = stage(*backups, other=other)

    assert [str(node) for node in experiment("probes.backup_servers").backup_brokers(fake_stage)] == waiting
    assert experiment("probes.backup_servers").sole_active_broker(fake_stage) == next(
        (node for node in fake_stage.cluster.nodes if str(node) == serving), None
    )


@pytest.mark.parametrize(("balancers", "waiting"), [(2, ["rmq3"]), (1, ["rmq2", "rmq3"]), (0, [])])
def test_without_a_vip_a_backup_must_be_one_on_every_haproxy(
    experiment: Any, balancers: int, waiting: list[str]
) -> None:
    fake_stage = stage(2, 3, other=(3,))
    fake_stage.stack.vip, fake_stage.balancers = None, fake_stage.balancers[:balancers]

    assert [str(node) for node in experiment("probes.backup_servers").backup_brokers(fake_stage)] == waiting


def test_backup_must_be_up_on_both_balancers(experiment: Any) -> None:
    fake_stage = stage(2, 3)
    waiting = experiment("probes.backup_servers").backup_brokers(fake_stage)
    assert experiment("probes.backup_servers").describe_unready(fake_stage, waiting) == ()

    fake_stage.world.pages["lb2"].servers["amqp/rmq3"] = "DOWN"
    assert experiment("probes.backup_servers").describe_unready(fake_stage, waiting) == ("lb2 reports rmq3 as DOWN",)


@pytest.mark.parametrize(
    ("waiting", "by_broker", "unfair"),
    [
        ((), {A: 4, B: 4, C: 4}, []),
        ((), {A: 12}, [f"{B} received no connections", f"{C} received no connections", f"{A} received 100 %"]),
        ((), {A: 6, B: 6}, [f"{C} received no connections"]),
        ((), {A: 9, B: 2, C: 1}, [f"{A} received 75 %"]),
        ((B, C), {A: 12}, []),
        ((B, C), {A: 6, B: 6}, [f"{B} is a backup"]),
        ((B, C), {B: 12}, [f"{A} received no connections", f"{B} is a backup"]),
        ((C,), {A: 6, B: 6}, []),
        ((C,), {A: 12}, [f"{B} received no connections", f"{A} received 100 %"]),
    ],
)
def test_connections_are_spread_over_the_active_servers(
    experiment: Any, waiting: tuple[str, ...], by_broker: dict[str, int], unfair: list[str]
) -> None:
    peace = experiment("baseline.healthy_stack").HealthyStack(
        (), (A, B, C), 12, True, by_broker, (), 1, "out", (), waiting
    )

    reported = peace.describe_imbalance(67)
    assert len(reported) == len(unfair)
    assert all(message.startswith(begins) for message, begins in zip(reported, unfair, strict=True)), reported
