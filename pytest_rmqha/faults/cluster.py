"""Faults of the entire cluster: all nodes are stopped in a given order, or stopped or killed at once."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.waiting import Budget, await_match, seconds
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.faults.node import all_nodes_joined, has_exited, start_if_stopped
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.model.objectives import BROKER_KILL, COLD_START
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.cluster import Cluster, Node


def _get_boot_budget(cluster: Cluster) -> Budget:
    """Allow three minutes, plus one for each broker beyond three, because all of them boot on the same machine."""
    return seconds(60 * max(3, len(cluster.nodes)))


def _format_order(cluster: Cluster, order: Sequence[Node]) -> str:
    """Return the nodes' positions in the cluster as digits, such as "312"."""
    return "".join(str(cluster.nodes.index(node) + 1) for node in order)


def start_in_order(order: Sequence[Node]) -> None:
    """Start each node's container without waiting for its broker, which may itself be waiting for its peers."""
    for node in order:
        start_if_stopped(node)


def stopped_whole(cluster: Cluster, *, stop: Sequence[Node], start: Sequence[Node]) -> Fault:
    """Stop the brokers one after another. They stop in the order ``stop``, and the heal uses the order ``start``."""

    def inject() -> None:
        for node in stop:
            node.stop()
            await_match(
                node.state, lambda state: state == ServiceState.STOPPED, what=f"{node} to stop", within=seconds(40)
            )

    title = f"whole cluster stopped in the order {_format_order(cluster, stop)} started {_format_order(cluster, start)}"
    return replace(killed_whole(cluster), title=title, inject=inject, heal=lambda: start_in_order(start))


def stopped_at_once(cluster: Cluster) -> Fault:
    """Stop all brokers at once with SIGTERM, and heal by starting them at once.

    No broker runs alone and confirms messages that the others never get. Stopping brokers in sequence and starting them
    at once can lose such messages (docs/known-behaviour.md); ``stopped_whole`` takes an order for both.
    """
    return replace(
        killed_whole(cluster),
        title="every broker stopped at once",
        inject=lambda: cluster.at_once(Node.stop),
        within=seconds(40),
    )


def killed_whole(cluster: Cluster) -> Fault:
    """Kill all brokers at once with SIGKILL.
    Unlike ``disk.power_cut_everywhere``, this leaves the page cache intact.
    """
    return Fault(
        title="every broker killed at once",
        inject=lambda: cluster.at_once(Node.kill),
        heal=lambda: cluster.at_once(start_if_stopped),
        in_effect=lambda: all(has_exited(node) for node in cluster.nodes),
        is_gone=lambda: all_nodes_joined(cluster),
        gone_within=_get_boot_budget(cluster),
        targets=tuple(node.service for node in cluster.nodes),
        undone=lambda: all(node.state() == ServiceState.RUNNING for node in cluster.nodes),
        kinds=(FaultKind.BROKER,),
        stops_cluster=True,
        is_combined=len(cluster.nodes) > 1,
        allowed_logs=(BOOT_RACE,),
        situation=COLD_START,
    )


def killed_at_once(cluster: Cluster, nodes: Sequence[Node]) -> Fault:
    """Kill several brokers at once with SIGKILL. The probe asks no survivor, because a minority may pause."""
    victims = replace(cluster, nodes=tuple(nodes))
    names = " and ".join(str(node) for node in nodes)
    is_majority = 2 * len(nodes) > len(cluster.nodes)
    return replace(
        killed_whole(victims),
        title=f"{names} killed at once",
        is_gone=lambda: all_nodes_joined(cluster),
        stops_cluster=is_majority,
        situation=COLD_START if is_majority else BROKER_KILL,
    )
