"""A change of node type and its reversal, which every node must confirm."""

from __future__ import annotations

import pytest

from pytest_rmqha.errors import FaultNotInjected, ToolFailed
from pytest_rmqha.faults import Fault
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.node_type import type_changed
from tests.support.doubles.fakes import Answer, World

TURN = "rmq1: rabbitmqctl change_cluster_node_type"


def report_node_type(world: World, kind: str, *, by: slice = slice(None)) -> None:
    for api in world.apis[by]:
        api.seen["rabbit@host1"]["type"] = kind


@pytest.fixture
def world() -> World:
    """The first broker is a RAM node, and obeys commands to change its type."""
    world = World()
    report_node_type(world, "ram")

    def respond(_service: str, command: tuple[str, ...]) -> Answer:
        if "change_cluster_node_type" in command:
            report_node_type(world, command[-1])
        return Answer()

    world.containers.says = respond
    return world


@pytest.fixture
def fault(world: World) -> Fault:
    return type_changed(world.cluster, world.nodes[0], "disc", through=world.nodes[1])


def test_a_healthy_node_has_its_own_type(fault: Fault) -> None:
    assert (fault.in_effect(), fault.is_gone()) == (False, True)


def test_quorum_replicas_are_removed_before_the_change_and_restored_after(world: World, fault: Fault) -> None:
    fault.inject()

    assert [operation for operation in world.containers.done if "diagnostics" not in operation] == [
        "rmq2: rabbitmq-queues shrink rabbit@host1",
        "rmq1: rabbitmqctl stop_app",
        f"{TURN} disc",
        "rmq1: rabbitmqctl start_app",
        "rmq2: rabbitmq-queues grow rabbit@host1 all",
    ]
    assert (fault.in_effect(), fault.is_gone()) == (True, False)


def test_every_node_must_report_the_node_type(world: World, fault: Fault) -> None:
    fault.inject()
    report_node_type(world, "ram", by=slice(2, 3))

    assert (fault.in_effect(), fault.is_gone()) == (False, False)


def test_node_type_is_restored_once(world: World, fault: Fault) -> None:
    fault.inject()
    fault.heal()
    fault.heal()

    assert [operation for operation in world.containers.done if operation.startswith(TURN)] == [
        f"{TURN} disc",
        f"{TURN} ram",
    ]
    assert (fault.in_effect(), fault.is_gone(), fault.undone()) == (False, True, True)


def test_a_refused_change_starts_the_broker_again(world: World, fault: Fault) -> None:
    world.containers.says = lambda _service, command: Answer(70 if "change_cluster_node_type" in command else 0)

    with pytest.raises(ToolFailed, match="change_cluster_node_type disc"):
        fault.inject()

    assert world.containers.done[-1] == "rmq1: rabbitmqctl start_app"


def test_healing_what_was_never_injected_touches_nothing(world: World, fault: Fault) -> None:
    fault.heal()

    assert world.containers.done == []


def test_change_to_the_current_type_is_not_a_fault(world: World) -> None:
    unchanged = type_changed(world.cluster, world.nodes[0], "ram", through=world.nodes[1])

    with pytest.raises(FaultNotInjected, match="before it was injected"), Chaos(world.timeline).inject(unchanged):
        pytest.fail("the block must not run")
