"""When the harness joins brokers at bring-up, in which order, and with which node type."""

from __future__ import annotations

import json
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.common.files import refuse_ram_nodes
from pytest_rmqha.backends.containers.startup.bring_up import join_manually
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import StackNotUp, UserInputError
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import Topology
from tests.support.doubles.fakes import Answer, World


def read_topology(name: str) -> Topology:
    return from_compose(yaml.safe_load(shipped.topology_file(name).read_text(encoding="utf-8")), name)


def stack(world: World, name: str, *, starts_unclustered: bool = True) -> Any:
    """Return a stack of booted brokers, either separate or clustered."""

    def original(service: str, command: tuple[str, ...]) -> Answer:
        if "cluster_status" not in command:
            return Answer()
        running = [world.cluster.node(service).name] if starts_unclustered else world.names
        return Answer(out=json.dumps({"running_nodes": running}))

    world.containers.says = original
    return SimpleNamespace(topology=read_topology(name), nodes=world.nodes, links=world.links, cluster=world.cluster)


@pytest.mark.parametrize(
    ("name", "types"),
    [("3node", ["disc"] * 3), ("3node-ram", ["ram", "disc", "ram"]), ("2disc1ram", ["disc", "disc", "ram"])],
)
def test_shipped_topologies_declare_their_node_types(name: str, types: list[str]) -> None:
    assert [broker.node_type for broker in read_topology(name).brokers] == types


def record_commands(world: World, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the ``rabbitmqctl`` commands, in order."""
    issued: list[str] = []
    original = world.containers.says

    def record(service: str, command: tuple[str, ...]) -> Answer:
        if "cluster_status" not in command:
            issued.append(f"{service}: {' '.join(command[1:])}")
        return original(service, command)

    monkeypatch.setattr(world.containers, "says", record)
    return issued


def test_ram_nodes_join_the_disc_node_one_after_the_other(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    fake_stack = stack(world, "3node-ram")
    issued = record_commands(world, monkeypatch)

    assert join_manually(fake_stack)
    assert issued == [
        *("rmq1: stop_app", "rmq1: join_cluster --ram rabbit@host2", "rmq1: start_app"),
        *("rmq3: stop_app", "rmq3: join_cluster --ram rabbit@host2", "rmq3: start_app"),
    ]


def test_second_disc_node_joins_as_a_disc_node(monkeypatch: pytest.MonkeyPatch) -> None:
    world = World()
    fake_stack = stack(world, "2disc1ram")
    issued = record_commands(world, monkeypatch)

    assert join_manually(fake_stack)
    assert [command for command in issued if "join" in command] == [
        "rmq2: join_cluster rabbit@host1",
        "rmq3: join_cluster --ram rabbit@host1",
    ]


@pytest.mark.parametrize(("name", "starts_unclustered"), [("3node", True), ("3node-ram", False)])
def test_disc_only_and_already_formed_clusters_are_not_joined(name: str, starts_unclustered: bool) -> None:
    world = World()

    assert not join_manually(stack(world, name, starts_unclustered=starts_unclustered))
    assert not any("join" in command for command in world.containers.done)


def test_a_broker_that_cannot_join_keeps_the_stack_from_coming_up() -> None:
    world = World()
    fake_stack = stack(world, "3node-ram")
    original = world.containers.says
    world.containers.says = lambda service, command: (
        Answer(70, err="inconsistent_cluster") if "join_cluster" in command else original(service, command)
    )

    with pytest.raises(
        StackNotUp, match=r"could not form the cluster with join_cluster: .*join_cluster --ram.*inconsistent_cluster"
    ):
        join_manually(fake_stack)


def test_series_without_ram_nodes_is_refused_with_alternatives() -> None:
    topology = read_topology("3node-ram")

    refuse_ram_nodes(topology, Series("3.13"))
    refuse_ram_nodes(replace(topology, brokers=topology.brokers[1:2]), Series("4.3"))
    with pytest.raises(
        UserInputError, match=r"RAM nodes \(rmq1, rmq3\) with RabbitMQ 4\.3.*release series 3\.8 to 4\.1"
    ):
        refuse_ram_nodes(topology, Series("4.3"))
