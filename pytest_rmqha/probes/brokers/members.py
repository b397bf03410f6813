"""Reads the members of the cluster, their types and their replicas, and waits for these to change."""

from __future__ import annotations

import re

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.errors import InvariantNotUpheld, ToolFailed, UnsupportedSetting
from pytest_rmqha.faults.membership import grow_replicas, join_by_hand
from pytest_rmqha.model.replicas import Replicas
from pytest_rmqha.probes.brokers.start_alone import await_clustered
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster, Node

# The node types, as RabbitMQ names them.
DISC = "disc"
RAM = "ram"

NUMBER = re.compile(r"\d+")  # the "2" in what rabbitmqctl eval prints


def time_manual_join(stage: Stage, joiner: Node, member: Node, queues: tuple[str, ...]) -> float:
    """Join a blank broker through ``member``. Return the seconds until it had a replica of every queue."""
    began = clock.now()
    join_by_hand(stage.links, joiner, through=member)
    await_clustered(stage.cluster.nodes, within=seconds(60))
    grow_replicas(joiner, member)
    await_fully_replicated(stage.cluster, queues)
    return clock.now() - began


def list_members(nodes: tuple[Node, ...]) -> dict[str, frozenset[str]]:
    return {str(node): frozenset(node.view()) for node in nodes}


def list_replicas(cluster: Cluster, queues: tuple[str, ...]) -> dict[str, frozenset[str]]:
    return {queue: cluster.replicas(queue).members for queue in queues}


def await_replicas_removed(cluster: Cluster, queues: tuple[str, ...], *, without: Node) -> dict[str, frozenset[str]]:
    return await_match(
        lambda: list_replicas(cluster, queues),
        lambda by_queue: not any(without.name in members for members in by_queue.values()),
        what=f"the replicas on {without} to be removed after it left",
        within=seconds(15),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def await_fully_replicated(cluster: Cluster, queues: tuple[str, ...]) -> None:
    all_nodes = frozenset(node.name for node in cluster.nodes)

    def is_complete(replicas: Replicas) -> bool:
        return replicas.members == all_nodes and replicas.in_sync >= all_nodes

    await_match(
        lambda: {queue: cluster.replicas(queue) for queue in queues},
        lambda by_queue: all(is_complete(replicas) for replicas in by_queue.values()),
        what="a synchronised replica of every queue on every node after the manual join",
        within=seconds(30),
        ignore=(ToolFailed, KeyError),
        error=InvariantNotUpheld,
    )


def count_queues_on(node: Node) -> int:
    """Count the queues through ``rabbitmqctl eval``, because a reset broker has no API user."""
    output = node.evaluate("length(rabbit_amqqueue:list()).")
    number = NUMBER.search(output)
    if number is None:
        raise ToolFailed(f"could not read the number of queues on {node}: {output.strip()[:100]!r}")
    return int(number[0])


def read_node_types(cluster: Cluster) -> dict[str, str]:
    """Return the type of each broker, as reported by one of them."""
    view = cluster.any_answering().view()
    return {str(node): str(view[node.name].get("type", "")) for node in cluster.nodes}


def list_nodes_of_type(cluster: Cluster, kind: str) -> tuple[Node, ...]:
    """Return the nodes of this type. Raise NoVerdict if there is none."""
    node_types = read_node_types(cluster)
    nodes = tuple(node for node in cluster.nodes if node_types[str(node)] == kind)
    if not nodes:
        raise UnsupportedSetting(f"the scenario needs a {kind} node, but the cluster has none")
    return nodes
