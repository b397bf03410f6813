"""Faults of one broker. The probes query the container and the nodes themselves."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError, InvariantNotUpheld, PortRefused
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.model.allowed_logs import BOOT_RACE
from pytest_rmqha.model.objectives import BROKER_FREEZE, BROKER_KILL
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node

GAVE_UP = "by itself; giving up after"
"""The restart loop logs this as its last line."""


def all_nodes_joined(cluster: Cluster) -> bool:
    """Return whether every node has finished starting, and reports every node as running.

    Raise InvariantNotUpheld if one has failed to boot and will not be restarted.
    """
    names = frozenset(node.name for node in cluster.nodes)
    with suppress(HarnessError):
        if all(not node.runs_start_script() and node.running_peers() == names for node in cluster.nodes):
            return True
    _raise_if_boot_failed(cluster)
    return False


def _raise_if_boot_failed(cluster: Cluster) -> None:
    failed = [node.service for node in cluster.nodes if _has_given_up(node)]
    if not failed:
        return
    names = " and ".join(failed)
    error = InvariantNotUpheld(
        f"{names} failed to boot and stayed down. If the Compose file has no restart policy, add one, "
        "such as 'restart: unless-stopped'"
    )
    error.hosts = tuple(failed)
    raise error


def _has_given_up(node: Node) -> bool:
    return node.state() == ServiceState.STOPPED and GAVE_UP in node.service_control.logs(node.service, tail=1)


def has_exited(node: Node) -> bool:
    """Return whether the broker has exited and its host, if it can be probed, refuses connections."""
    return node.state() == ServiceState.STOPPED and node.dialled() in (PortState.REFUSED, PortState.UNKNOWN)


def _is_back(cluster: Cluster, node: Node) -> bool:
    # The booting broker is asked first. Until it answers, its peers have nothing to report.
    booting_first = replace(cluster, nodes=(node, *cluster.others(node)))
    try:
        return all_nodes_joined(booting_first) and node.state() == ServiceState.RUNNING
    except HarnessError:
        return False


def _is_down(cluster: Cluster, node: Node, *, port_state: PortState = PortState.REFUSED) -> bool:
    """Return whether the broker has exited, a survivor reports it as down, and its port is in ``port_state``."""
    if node.state() != ServiceState.STOPPED:
        return False
    try:
        is_noticed = _is_reported_down(cluster, node)
    except HarnessError:
        is_noticed = all(_is_paused(survivor) for survivor in cluster.others(node))
    return is_noticed and node.dialled() in (port_state, PortState.UNKNOWN)


def _is_reported_down(cluster: Cluster, node: Node) -> bool:
    survivor = cluster.any_answering(excluded=(node,))
    return node.name not in survivor.running_peers()


def _is_paused(node: Node) -> bool:
    """Return whether a partition handling strategy has paused the node: it runs but refuses connections."""
    try:
        node.running_peers()
    except PortRefused:
        return node.state() == ServiceState.RUNNING
    except HarnessError:
        return False
    return False


def start_if_stopped(member: Node | Balancer) -> None:
    if member.state() != ServiceState.RUNNING:
        member.start()


def _make_fault(
    cluster: Cluster, node: Node, title: str, inject: Callable[[], object], in_effect: Callable[[], bool], within: int
) -> Fault:
    """Return a fault that is healed by starting the node, and is gone once it has rejoined (9–13 s under load)."""
    return Fault(
        title=title,
        inject=inject,
        heal=lambda: start_if_stopped(node),
        in_effect=in_effect,
        is_gone=lambda: _is_back(cluster, node),
        within=seconds(within),
        # A start script stops the broker to join it, and boots it again.
        gone_within=seconds(120 if node.has_start_script else 60),
        targets=(node.service,),
        undone=lambda: node.state() == ServiceState.RUNNING,
        kinds=(FaultKind.BROKER,),
        allowed_logs=(BOOT_RACE,),
        situation=BROKER_KILL,
    )


def killed(cluster: Cluster, node: Node) -> Fault:
    """Kill the broker with SIGKILL. Its host stays up and refuses connections."""
    title = f"{node} killed (SIGKILL)"
    fault = _make_fault(cluster, node, title, inject=node.kill, in_effect=lambda: _is_down(cluster, node), within=20)
    return replace(fault, is_crash=True)


def host_killed(cluster: Cluster, node: Node) -> Fault:
    """Kill the broker's host, so that connection attempts time out instead of being refused."""

    def in_effect() -> bool:
        return _is_down(cluster, node, port_state=PortState.SILENT)

    fault = _make_fault(cluster, node, f"host of {node} gone", inject=node.kill_host, in_effect=in_effect, within=20)
    return replace(fault, kinds=(FaultKind.HOST,))


def stopped(cluster: Cluster, node: Node) -> Fault:
    """Stop the broker with SIGTERM, as a service manager does. It closes its connections and hands its queues over."""
    title = f"{node} stopped (SIGTERM)"
    return _make_fault(cluster, node, title, inject=node.stop, in_effect=lambda: _is_down(cluster, node), within=30)


def app_stopped(cluster: Cluster, node: Node) -> Fault:
    """Run ``rabbitmqctl stop_app``: the broker stops while its Erlang node stays reachable."""

    def in_effect() -> bool:
        try:
            if node.answers() or node.state() != ServiceState.RUNNING:
                return False
            return len(cluster.nodes) == 1 or _is_reported_down(cluster, node)
        except HarnessError:
            return False

    def heal() -> None:
        if not node.answers():
            node.start_app()

    fault = _make_fault(cluster, node, f"{node} stop_app", inject=node.stop_app, in_effect=in_effect, within=20)
    return replace(fault, heal=heal, allowed_logs=())


def frozen(cluster: Cluster, node: Node) -> Fault:
    """Freeze all of the broker's processes. Its connections stay open and its API stops answering."""

    def in_effect() -> bool:
        return node.state() == ServiceState.FROZEN and not node.answers()

    fault = _make_fault(cluster, node, f"{node} frozen", inject=node.pause, in_effect=in_effect, within=10)
    return replace(fault, heal=node.unpause, allowed_logs=(), situation=BROKER_FREEZE)


def restarted(cluster: Cluster, node: Node) -> Fault:
    """Stop the broker with SIGTERM without waiting for its peers to notice. The heal starts it again."""
    title = f"{node} restarted"
    return _make_fault(cluster, node, title, inject=node.stop, in_effect=lambda: has_exited(node), within=30)
