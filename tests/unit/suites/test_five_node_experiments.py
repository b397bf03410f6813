"""Isolation and cluster restart experiments on three and five brokers."""

from __future__ import annotations

import functools
import importlib
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import NotHealed, NoVerdict, ToolFailed
from pytest_rmqha.faults.cluster import killed_whole, stopped_whole
from pytest_rmqha.faults.network import slowed
from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.objectives import Objectives
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.model.topology import Services
from pytest_rmqha.probes.brokers import cluster_name, cold_start
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.node import EVALUATED
from suites.restart import test_start_order as start_order
from suites.restart import whole_cluster
from tests.support.doubles.fakes import Answer, World
from tests.support.stages import make_stage, stub


@pytest.fixture
def suite() -> Callable[[str], Any]:
    return importlib.import_module


# the whole cluster


@pytest.fixture
def restart_cluster(monkeypatch: pytest.MonkeyPatch) -> Callable[..., tuple[list[str], str]]:
    """Run a cluster restart. Return what was done to the brokers, in order, and the fault's title.

    The first watch of a booting broker raises ``error``.
    """

    def run(name: str, world: World, version: str, error: BaseException | None = None) -> tuple[list[str], str]:
        actions = world.containers.done
        errors = [error] if error else []
        stage = make_stage(world, version=version, balancers=(), services=Services(management_at_vip=None))
        for method in ("workload_led_by", "add_backlog", "verify_service"):
            stub(stage, method, return_value=MagicMock())

        def watch(node: Any, *_: Any) -> Any:
            actions.append(f"watch {node}")
            if errors:
                raise errors.pop()
            return MagicMock()

        monkeypatch.setattr(cold_start, "watch_solo_start", watch)
        monkeypatch.setattr(cold_start, "watch_waiting", watch)
        if name.startswith("test_"):
            late = MagicMock(await_confirms=lambda: actions.append("confirm"))
            monkeypatch.setattr(start_order, "LateMessages", MagicMock(return_value=late))
            for step in ("add_parked_messages", "add_user_backlog", "judge", "extend_by_watch_time"):
                monkeypatch.setattr(start_order, step, MagicMock())
            getattr(start_order, name)(stage, MagicMock())
        else:
            monkeypatch.setattr(whole_cluster, "add_parked_messages", MagicMock())
            monkeypatch.setattr(cluster_name, "configured_name", lambda _node: "")
            getattr(whole_cluster, name)(stage)
        return [what.replace(" rmq", " ") for what in actions], stage.chaos.confirmed[0].title

    return run


def strategy(name: str, queried_services: list[str]) -> Callable[[str, tuple[str, ...]], Answer]:
    def respond(service: str, _command: tuple[str, ...]) -> Answer:
        queried_services.append(service)
        return Answer(out=name + EVALUATED)

    return respond


STOPPED = [f"stop {n}" for n in range(1, 6)]


@pytest.mark.parametrize(
    ("size", "version", "handling", "started"),
    [
        (3, "3.10", "pause_minority", "start 3, watch 3, start 2, start 1"),
        (3, "4.3", "pause_minority", "start 3, start 2, start 1"),
        (4, "3.10", "pause_minority", "start 4, start 3, watch 4, start 2, start 1"),
        (5, "3.10", "pause_minority", "start 5, start 4, watch 5, start 3, start 2, start 1"),
        (5, "3.10", "autoheal", "start 5, watch 5, start 4, start 3, start 2, start 1"),
        (5, "4.3", "pause_minority", "start 5, start 4, start 3, start 2, start 1"),
    ],
)
def test_last_stopped_broker_is_up_before_the_others_start(
    restart_cluster: Any, size: int, version: str, handling: str, started: str
) -> None:
    world, queried_services = World(size=size), []
    world.containers.says = strategy(handling, queried_services)

    actions, title = restart_cluster("restart_cluster_in_reverse_order", world, version)

    assert actions == [*STOPPED[:size], *started.split(", ")]
    assert title == f"whole cluster stopped in the order {'12345'[:size]} started {'54321'[-size:]}"
    assert bool(queried_services) == (size > 3), "three brokers are asked nothing more"


@pytest.mark.parametrize(
    ("size", "version", "then", "started"),
    [
        (3, "3.10", "3 and 2", "start 3, watch 3, start 2"),
        (3, "4.3", "3 and 2", "start 3, start 2"),
        (5, "3.10", "5, 4, 3 and 2", "start 5, start 4, watch 5, start 3, start 2"),
    ],
)
def test_first_stopped_broker_waits_alone_and_the_last_one_is_up_before_the_rest_start(
    restart_cluster, size, version, then, started
):
    world = World(size=size)
    world.containers.says = strategy("pause_minority", [])

    actions, title = restart_cluster("test_the_first_stopped_node_waits_for_the_last_one_and_all_join", world, version)

    assert actions == ["stop 1", "confirm", *STOPPED[1:size], "start 1", "watch 1", *started.split(", ")]
    stop_order = ", ".join("12345"[:size])
    assert title == f"wrong order: cluster stopped in the order {stop_order}; node 1 started alone, then {then}"


@pytest.mark.parametrize(
    ("error", "raised"), [(KeyboardInterrupt(), KeyboardInterrupt), (ToolFailed("no answer"), NotHealed)]
)
def test_aborted_restart_in_the_wrong_order_restores_the_cluster_in_the_safe_order(restart_cluster, error, raised):
    world = World()

    with pytest.raises(raised):
        restart_cluster("test_the_first_stopped_node_waits_for_the_last_one_and_all_join", world, "3.10", error)

    assert world.containers.done[4:] == ["start rmq1", "watch rmq1", "start rmq3", "watch rmq3", "start rmq2"]


def test_interrupted_stop_is_undone_without_a_wait_for_the_last_broker(restart_cluster, monkeypatch):
    world = World()
    monkeypatch.setattr("pytest_rmqha.faults.cluster.await_match", MagicMock(side_effect=[None, KeyboardInterrupt]))

    with pytest.raises(KeyboardInterrupt):
        restart_cluster("test_the_first_stopped_node_waits_for_the_last_one_and_all_join", world, "3.10")

    assert world.containers.done == ["stop rmq1", "confirm", "stop rmq2", "start rmq2", "start rmq1"]


def test_five_brokers_and_the_vip_report_the_same_cluster_name(suite: Any) -> None:
    def outcome(names: int) -> Outcome:
        observation = SimpleNamespace(
            set_to="n", reported=("n",) * (names - 1), configured=(), management_at_the_vip=True, brokers=5
        )
        return suite("suites.membership.test_members_and_metadata").check_cluster_name(observation).outcome

    assert (outcome(1 + 5 + 1), outcome(1 + 4)) == (Outcome.HELD, Outcome.BROKEN)


# budgets


@pytest.mark.parametrize(("size", "back", "slow"), [(2, 180, 15), (3, 180, 15), (5, 300, 40)])
def test_budgets_for_boot_and_links_grow_with_the_cluster(size: int, back: int, slow: int) -> None:
    world = World(size=size)
    faults = (killed_whole(world.cluster), stopped_whole(world.cluster, stop=world.nodes, start=world.nodes))

    assert [fault.gone_within for fault in faults] == [seconds(back)] * 2
    assert slowed(world.cluster, world.links.all, milliseconds=200).within == seconds(slow)


def test_a_cold_start_may_take_longer_with_more_brokers_unless_that_is_agreed() -> None:
    of = functools.partial(Objectives, {("cold_start", "boot"): 90})

    assert [of(brokers=size)("cold_start", "publishing") for size in (1, 3, 4, 5)] == [120, 120, 160, 200]
    assert of(brokers=5)("cold_start", "delivery") == 205
    assert of(brokers=5)("cold_start", "boot") == 90
    assert of(brokers=5)("broker_killed", "publishing") == 15


# replicas on some of the brokers


@pytest.mark.parametrize(("size", "tries"), [(3, 12), (5, 36)])
def test_search_for_a_mirror_is_longer_in_a_larger_cluster(
    suite: Any, monkeypatch: pytest.MonkeyPatch, size: int, tries: int
) -> None:
    home, victim, elsewhere, *_ = World(size=size).nodes
    stage = make_stage(World(size=size))
    declare = stub(stage, "mirrored")
    pair = frozenset({home.name, elsewhere.name})
    monkeypatch.setattr(Cluster, "replicas", lambda *_: Replicas(home.name, pair, pair, "running", 0))

    with pytest.raises(NoVerdict, match=f"none of {tries} queues .* its mirror placed on rmq2"):
        suite("suites.node_failure.leader_killed")._declare_with_mirror_on(victim, home, stage)
    assert declare.call_count == tries


@pytest.mark.parametrize("size", [3, 5])
def test_consumer_queue_has_the_default_three_quorum_members(
    suite: Any, monkeypatch: pytest.MonkeyPatch, size: int
) -> None:
    experiments, waited = suite("pytest_rmqha.probes.queues.single_active_consumer"), []
    monkeypatch.setattr(Cluster, "await_synced", lambda _self, queue, copies: waited.append((queue, copies)))
    monkeypatch.setattr("pytest_rmqha.probes.waits.await_match", lambda *_, **__: 20)
    world = World(size=size)
    stage = make_stage(world)

    assert experiments.start_single_active_consumers(stage, MagicMock(), world.nodes[1], world.nodes[0]) == 20
    assert waited == [(experiments.IN_LINE, 3)]
