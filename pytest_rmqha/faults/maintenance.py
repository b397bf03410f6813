"""Routine operations on a running stack: maintenance mode, restarts and the rebalancing of queue leaders."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import stopped
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node


def drained(node: Node) -> Fault:
    """Put the broker into maintenance mode, and heal by reviving it.

    This calls the functions behind ``rabbitmq-upgrade drain`` and ``revive``, because not every image has that command
    on its PATH. The probe does not use the management API, whose listener may be suspended too
    (rabbit_maintenance.erl).
    """

    def read_drain_flag() -> str:
        return node.evaluate("rabbit_maintenance:is_being_drained_local_read(node()).").strip()

    def heal() -> None:
        if read_drain_flag() == "true":
            node.evaluate("rabbit_maintenance:revive().")

    return Fault(
        title=f"{node} drained",
        inject=lambda: node.evaluate("rabbit_maintenance:drain()."),
        heal=heal,
        in_effect=lambda: read_drain_flag() == "true",
        is_gone=lambda: read_drain_flag() == "false" and node.answers(),
        gone_within=seconds(30),
        targets=(node.service,),
        undone=lambda: read_drain_flag() == "false",
    )


def revived_unless_stopped(node: Node, stop: Fault) -> Fault:
    """Return the stop of a drained broker, with a heal that also revives the broker if it has not stopped.

    Without a boot, it would stay in maintenance mode, and the stack would be blamed for not recovering.
    """
    has_stopped = False

    def heal() -> None:
        nonlocal has_stopped
        has_stopped = has_stopped or node.state() != ServiceState.RUNNING
        if not has_stopped:
            with contextlib.suppress(HarnessError):  # it may be stopping after all
                drained(node).heal()
        stop.heal()

    def is_drain_undone() -> bool:
        return has_stopped or drained(node).undone()

    return replace(
        stop,
        heal=heal,
        is_gone=lambda: stop.is_gone() and is_drain_undone(),
        undone=lambda: stop.undone() and is_drain_undone(),
    )


def drained_and_stopped(cluster: Cluster, node: Node) -> Fault:
    """Drain the broker, if it is serving, and stop it. It leaves maintenance mode when it boots."""
    stop = revived_unless_stopped(node, stopped(cluster, node))

    def inject() -> None:
        if node.answers():
            drained(node).inject()
        stop.inject()

    return replace(stop, title=f"{node} drained and restarted", inject=inject)


def proxy_stopped(proxy: Balancer) -> Fault:
    """Stop the proxy's service with SIGTERM, and heal by starting it."""
    return Fault(
        title=f"{proxy} restarted",
        inject=lambda: proxy.service_control.stop(proxy.service, grace=10),
        heal=proxy.start,
        in_effect=lambda: proxy.state() == ServiceState.STOPPED,
        is_gone=lambda: proxy.state() == ServiceState.RUNNING,
        targets=(proxy.service,),
        undone=lambda: True,
    )


def rebalance(cluster: Cluster) -> None:
    """Run ``rabbitmq-queues rebalance`` on the quorum queues of the scenario's vhost."""
    node = cluster.any_answering()
    pattern = f"^{re.escape(cluster.vhost)}$"
    node.run("rabbitmq-queues", "rebalance", "quorum", "--vhost-pattern", pattern)


def rebalanced(cluster: Cluster, queues: Sequence[str]) -> Fault:
    """Rebalance the quorum queues.
    The fault is in effect once one of ``queues`` has another leader, and needs no heal.
    """
    initial_leaders = {queue: cluster.leader_of(queue) for queue in queues}
    return Fault(
        title="queue leaders rebalanced",
        inject=lambda: rebalance(cluster),
        heal=lambda: None,
        in_effect=lambda: any(cluster.leader_of(queue) != leader for queue, leader in initial_leaders.items()),
        is_gone=lambda: all(cluster.replicas(queue).leader for queue in queues),
        targets=tuple(dict.fromkeys(leader.service for leader in initial_leaders.values())),
        undone=lambda: True,
    )


def kept_down(stop: Fault, member: Balancer | Node) -> Fault:
    """Keep a member that has exited from restarting while it gets its files, and heal by starting it."""
    is_stopped = False

    def keep_down() -> None:
        nonlocal is_stopped
        member.stop_service()
        is_stopped = True

    def is_down() -> bool:
        return is_stopped and member.state() != ServiceState.RUNNING

    title = f"{member} started after it had exited"
    return replace(stop, title=title, inject=keep_down, in_effect=is_down)
