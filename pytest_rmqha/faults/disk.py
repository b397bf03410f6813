"""Faults of a broker's disk: a power cut, which loses what was not synced, a full disk and a stalled disk."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.clock import now
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.faults.cluster import killed_whole
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined, host_killed, start_if_stopped
from pytest_rmqha.outside import ServiceState

MEGABYTE = 1 << 20
STALL_MARGIN = 60


def power_cut(cluster: Cluster, node: Node) -> Fault:
    """Cut the power of the broker's host. Its disk loses every write that was not synced. The heal boots it again."""
    return _cut(cluster, replace(host_killed(cluster, node), title=f"power cut on the host of {node}"), [node], ())


def power_cut_everywhere(cluster: Cluster, proxies: Sequence[Balancer] = ()) -> Fault:
    """Cut the power of every broker's host and of these proxies' hosts at once. The heal boots them all at once."""
    return _cut(cluster, replace(killed_whole(cluster), title="power cut on all hosts"), cluster.nodes, proxies)


def _cut(cluster: Cluster, crash: Fault, nodes: Sequence[Node], proxies: Sequence[Balancer]) -> Fault:
    """The brokers are frozen first, so that none can react to the errors of its own disk."""
    disks = nodes[0].get_disks()
    apart = [proxy for proxy in proxies if all(proxy.address != node.address for node in nodes)]

    def inject() -> float:
        frozen: list[float] = []
        try:
            services = [node.service for node in nodes]
            disks.cut(services, lambda: cluster.at_once(lambda node: frozen.append(node.pause()), nodes))
        finally:
            cluster.at_once(Node.kill_host, nodes)
        for proxy in apart:
            proxy.kill()
        return min(frozen, default=now())

    def in_effect() -> bool:
        if any(member.state() != ServiceState.STOPPED for member in (*nodes, *apart)):
            return False
        for node in nodes:
            if not disks.has_lost_unsynced(node.service):
                raise ToolFailed(
                    f"the disk of {node} did not lose exactly its unsynced markers, so a loss could stay hidden. "
                    "Repeat the run while nothing else syncs or writes heavily on the engine's machine"
                )
        return True

    def heal() -> None:
        crash.heal()
        for proxy in apart:
            start_if_stopped(proxy)

    targets = tuple(member.service for member in (*nodes, *apart))
    return replace(crash, inject=inject, in_effect=in_effect, heal=heal, targets=targets)


def disk_filled(node: Node, *, leave: int = 0) -> Fault:
    """Fill the broker's disk with a foreign file until ``leave`` bytes are free. At 0, a write must fail with ENOSPC.

    The heal only deletes the file. After ENOSPC, a broker may need a restart as well (docs/known-behaviour.md).
    """
    disks, service = node.get_disks(), node.service

    def is_free() -> bool:
        return disks.measure_free(service) > leave + 100 * MEGABYTE

    return Fault(
        title=f"disk of {node} " + (f"filled but for {leave // MEGABYTE} MiB" if leave else "full"),
        inject=lambda: disks.fill(service, leave),
        heal=lambda: disks.fill(service, None),
        in_effect=lambda: disks.measure_free(service) <= (leave and leave + 10 * MEGABYTE),
        is_gone=is_free,
        targets=(service,),
        undone=is_free,
    )


def disk_stalled(cluster: Cluster, node: Node, *, duration: float = 30) -> Fault:
    """Block every write to the broker's disk. Without a heal, the stall ends a minute after ``duration`` seconds."""
    disks, service = node.get_disks(), node.service
    return Fault(
        title=f"disk of {node} stalled",
        inject=lambda: disks.stall(service, duration + STALL_MARGIN),
        heal=lambda: disks.resume(service),
        in_effect=lambda: disks.is_stalled(service),
        is_gone=lambda: all_nodes_joined(cluster) and disks.measure_free(service) > 0,
        targets=(service,),
        undone=lambda: disks.measure_free(service) > 0,
    )
