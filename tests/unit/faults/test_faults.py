"""Broker faults on a fake stack: when each is in effect, when it is gone, and that healing is idempotent."""

from __future__ import annotations

import itertools
from collections.abc import Callable

import pytest

from pytest_rmqha.errors import BudgetSpent, ToolFailed
from pytest_rmqha.faults import Fault, cluster, node
from pytest_rmqha.stack.cluster import Node
from tests.support.doubles.fakes import FakeClock, World


@pytest.fixture
def world() -> World:
    return World()


@pytest.fixture
def victim(world: World) -> Node:
    return world.nodes[0]


# one broker


BROKER_FAULTS = [node.killed, node.host_killed, node.stopped, node.restarted, node.frozen, node.app_stopped]


@pytest.mark.parametrize("make_fault", BROKER_FAULTS)
def test_a_healthy_broker_has_no_fault(world: World, victim: Node, make_fault: Callable[..., Fault]) -> None:
    fault = make_fault(world.cluster, victim)

    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    assert fault.targets == ("rmq1",)


@pytest.mark.parametrize(("erlang", "grace"), [("23.2.6", 120), ("24", 120), ("25.2.3", 30), ("R16B", 30)])
def test_erlang_gets_longer_to_exit_while_it_unloads_modules(
    world: World, victim: Node, erlang: str, grace: int
) -> None:
    world.apis[0].erlang = erlang
    world.containers.deaf.add("rmq1")

    with pytest.raises(ToolFailed, match=f"did not shut down within {grace} s"):
        victim.stop_by_itself()
    assert world.containers.graces == {"rmq1": grace}


@pytest.mark.parametrize("make_fault", BROKER_FAULTS)
def test_healing_what_was_never_injected_touches_nothing(
    world: World, victim: Node, make_fault: Callable[..., Fault]
) -> None:
    make_fault(world.cluster, victim).heal()

    assert world.containers.done == []


@pytest.mark.parametrize(
    ("make_fault", "injects", "heals"),
    [
        (node.killed, "kill rmq1", "start rmq1"),
        (node.host_killed, "kill rmq1", "start rmq1"),
        (node.stopped, "stop rmq1", "start rmq1"),
        (node.restarted, "stop rmq1", "start rmq1"),
        (node.frozen, "pause rmq1", "unpause rmq1"),
        (node.app_stopped, "rmq1: rabbitmqctl stop_app", "rmq1: rabbitmqctl start_app"),
    ],
)
def test_broker_fault_is_undone_once(
    world: World, victim: Node, make_fault: Callable[..., Fault], injects: str, heals: str
) -> None:
    fault = make_fault(world.cluster, victim)

    fault.inject()
    world.loses(victim)
    assert (fault.in_effect(), fault.is_gone()) == (True, False)

    fault.heal()
    world.finds(victim)
    fault.heal()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    assert world.containers.done == [injects, heals]


@pytest.mark.parametrize("make_fault", [node.killed, node.stopped])
def test_kill_is_not_in_effect_until_a_survivor_notices_it(
    world: World, victim: Node, make_fault: Callable[..., Fault]
) -> None:
    world.containers.states["rmq1"] = "exited"
    world.apis[0].mute = True

    assert not make_fault(world.cluster, victim).in_effect()


@pytest.mark.parametrize("make_fault", [node.killed, node.stopped])
def test_kill_is_not_in_effect_if_no_survivor_answers(
    world: World, victim: Node, make_fault: Callable[..., Fault]
) -> None:
    world.containers.states["rmq1"] = "exited"
    for api in world.apis:
        api.mute = True

    assert not make_fault(world.cluster, victim).in_effect()


@pytest.mark.parametrize("make_fault", [node.killed, node.stopped])
def test_paused_survivors_confirm_a_kill(world: World, victim: Node, make_fault: Callable[..., Fault]) -> None:
    fault = make_fault(world.cluster, victim)
    fault.inject()
    world.loses(victim)
    for api in world.apis[1:]:
        api.refuses = True
    assert fault.in_effect()

    world.containers.states["rmq2"] = "exited"
    assert not fault.in_effect()


@pytest.mark.parametrize("make_fault", [node.killed, node.stopped, node.app_stopped, node.frozen])
def test_kill_of_a_single_broker_needs_no_survivor(make_fault: Callable[..., Fault]) -> None:
    world = World(size=1)
    fault = make_fault(world.cluster, world.nodes[0])

    fault.inject()
    world.loses(world.nodes[0])

    assert (fault.in_effect(), fault.is_gone()) == (True, False)


def test_broker_kill_leaves_the_host_up_and_host_kill_does_not(world: World, victim: Node) -> None:
    service, host = node.killed(world.cluster, victim), node.host_killed(world.cluster, victim)
    service.inject()
    world.loses(victim)
    assert (victim.dialled(), service.in_effect(), host.in_effect()) == ("refused", True, False)

    service.heal()
    assert victim.dialled() == "open"

    host.inject()
    assert (victim.dialled(), service.in_effect(), host.in_effect()) == ("silent", False, True)

    host.heal()
    assert victim.dialled() == "open"


@pytest.mark.parametrize("make_fault", [node.killed, node.stopped, node.restarted])
def test_broker_kill_requires_its_host_to_refuse_connections(
    world: World, victim: Node, make_fault: Callable[..., Fault]
) -> None:
    fault = make_fault(world.cluster, victim)
    fault.inject()
    world.loses(victim)
    assert fault.in_effect()

    world.hosts.power_off(victim.service)
    assert (victim.dialled(), fault.in_effect()) == ("silent", False)


def test_kill_is_not_confirmed_while_the_container_runs(world: World, victim: Node) -> None:
    world.loses(victim)

    assert not node.killed(world.cluster, victim).in_effect()


@pytest.mark.parametrize("state", ["running", "exited"])
def test_frozen_broker_is_paused_and_silent(world: World, victim: Node, state: str) -> None:
    fault = node.frozen(world.cluster, victim)

    world.containers.states["rmq1"], world.apis[0].mute = state, True
    assert not fault.in_effect()
    world.containers.states["rmq1"], world.apis[0].mute = "paused", False
    assert not fault.in_effect()
    world.apis[0].mute = True
    assert fault.in_effect()


def test_a_stopped_app_leaves_its_container_running(world: World, victim: Node) -> None:
    fault = node.app_stopped(world.cluster, victim)

    world.loses(victim)
    assert fault.in_effect()
    world.containers.states["rmq1"] = "exited"
    assert not fault.in_effect()


def test_broker_has_recovered_when_all_nodes_see_each_other(world: World, victim: Node) -> None:
    fault = node.killed(world.cluster, victim)

    for at, peer in itertools.product(range(3), world.names):
        world.apis[at].seen[peer]["running"] = False
        assert not fault.is_gone()
        world.apis[at].seen[peer]["running"] = True
    assert fault.is_gone()


def test_broker_has_not_recovered_until_it_responds(world: World, victim: Node) -> None:
    world.apis[0].mute = True

    assert not node.killed(world.cluster, victim).is_gone()


# the whole cluster


def test_the_cluster_is_stopped_in_one_order_and_started_in_another(world: World) -> None:
    a, b, c = world.nodes
    fault = cluster.stopped_whole(world.cluster, stop=[a, b, c], start=[c, a, b])
    assert (fault.in_effect(), fault.is_gone()) == (False, True)

    fault.inject()
    assert fault.in_effect()

    fault.heal()
    fault.heal()
    assert (fault.in_effect(), fault.is_gone()) == (False, True)
    assert world.containers.done == [f"stop rmq{n}" for n in (1, 2, 3)] + [f"start rmq{n}" for n in (3, 1, 2)]
    assert fault.title == "whole cluster stopped in the order 123 started 312"


def test_the_next_broker_is_not_stopped_before_the_last_is_down(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    FakeClock(stride=5).hold(monkeypatch, "faults.cluster")
    monkeypatch.setattr(world.containers, "state", lambda _service: "running")
    fault = cluster.stopped_whole(world.cluster, stop=world.nodes, start=world.nodes)

    with pytest.raises(BudgetSpent, match="rmq1 to stop"):
        fault.inject()
    assert world.containers.done == ["stop rmq1"]


def test_heal_of_a_cluster_kill_starts_only_the_stopped_brokers(world: World) -> None:
    fault = cluster.killed_whole(world.cluster)
    fault.heal()
    assert world.containers.done == []

    fault.inject()
    assert fault.in_effect()
    world.containers.start("rmq2")
    assert not fault.in_effect()

    fault.heal()
    assert sorted(world.containers.done) == sorted(
        [*(f"kill rmq{n}" for n in (1, 2, 3)), *(f"start rmq{n}" for n in (1, 2, 3))]
    )


def test_only_the_loss_of_most_brokers_stops_the_cluster(world: World) -> None:
    nodes = world.cluster.nodes

    assert cluster.stopped_at_once(world.cluster).stops_cluster
    assert cluster.killed_at_once(world.cluster, nodes[:2]).stops_cluster
    assert not cluster.killed_at_once(world.cluster, nodes[:1]).stops_cluster


def test_cluster_has_not_recovered_while_a_broker_is_silent_or_alone(world: World) -> None:
    fault = cluster.killed_whole(world.cluster)
    assert fault.is_gone()

    world.apis[2].mute = True
    assert not fault.is_gone()
    world.apis[2].mute = False
    world.apis[2].seen[world.names[0]]["running"] = False
    assert not fault.is_gone()


def test_engine_failure_does_not_count_as_recovery(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_service: str) -> str:
        raise ToolFailed("no engine")

    monkeypatch.setattr(world.containers, "state", fail)

    assert not node.killed(world.cluster, world.nodes[0]).is_gone()
