"""Faults of a broker's disk: a power cut, which loses what was not synced, a full disk and a stalled disk."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.faults.cluster import killed_whole
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.node import all_nodes_joined, host_killed, start_if_stopped
from pytest_rmqha.model.allowed_logs import FULL_DISK_CRASH
from pytest_rmqha.model.protocols import ServiceState
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.cluster import Cluster, Node

MEGABYTE = 1 << 20
FILL_TOLERANCE = 10 * MEGABYTE
"""How much more than the requested space may be free on a disk that counts as partly filled."""
MIN_FREED = 100 * MEGABYTE
"""How much space the heal of a filled disk must free."""
STALL_MARGIN = 60  # seconds


def power_cut(cluster: Cluster, node: Node) -> Fault:
    """Cut the power of the broker's host. Its disk loses every write that was not synced. The heal boots it again."""
    crash = replace(host_killed(cluster, node), title=f"power cut on the host of {node}")
    return _cut_power(cluster, crash, nodes=[node], proxies=())


def power_cut_everywhere(cluster: Cluster, proxies: Sequence[Balancer] = ()) -> Fault:
    """Cut the power of every broker's host and of these proxies' hosts at once. The heal boots them all at once."""
    crash = replace(killed_whole(cluster), title="power cut on all hosts")
    return _cut_power(cluster, crash, nodes=cluster.nodes, proxies=proxies)


def _cut_power(cluster: Cluster, crash: Fault, nodes: Sequence[Node], proxies: Sequence[Balancer]) -> Fault:
    """Extend the fault ``crash``, so that the nodes' disks lose their unsynced writes and the proxies die too."""
    disks = nodes[0].get_disks()
    broker_addresses = {node.address for node in nodes}
    standalone_proxies = [proxy for proxy in proxies if proxy.address not in broker_addresses]

    def inject() -> float:
        freeze_times: list[float] = []

        def freeze(node: Node) -> None:
            freeze_times.append(node.pause())

        services = [node.service for node in nodes]
        try:
            # The brokers are frozen first, so that none can react to the errors of its own disk.
            disks.cut(services, lambda: cluster.at_once(freeze, nodes))
        finally:
            cluster.at_once(Node.kill_host, nodes)
        for proxy in standalone_proxies:
            proxy.kill()
        return min(freeze_times, default=now())

    def in_effect() -> bool:
        if any(member.state() != ServiceState.STOPPED for member in (*nodes, *standalone_proxies)):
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
        for proxy in standalone_proxies:
            start_if_stopped(proxy)

    targets = tuple(member.service for member in (*nodes, *standalone_proxies))
    return replace(crash, inject=inject, in_effect=in_effect, heal=heal, targets=targets)


def disk_filled(node: Node, *, leave: int = 0) -> Fault:
    """Fill the broker's disk with a foreign file.

    ``leave`` is the number of bytes that stay free. At 0, a write must fail with ENOSPC.
    The heal only deletes the file. After ENOSPC, a broker may need a restart as well (docs/known-behaviour.md).
    """
    disks = node.get_disks()
    service = node.service
    if leave:
        title = f"disk of {node} filled but for {leave // MEGABYTE} MiB"
        max_free = leave + FILL_TOLERANCE
    else:
        title = f"disk of {node} full"
        max_free = 0

    def is_free() -> bool:
        return disks.measure_free(service) > leave + MIN_FREED

    return Fault(
        title=title,
        inject=lambda: disks.fill(service, leave),
        heal=lambda: disks.fill(service, None),
        in_effect=lambda: disks.measure_free(service) <= max_free,
        is_gone=is_free,
        targets=(service,),
        undone=is_free,
        allowed_logs=() if leave else (FULL_DISK_CRASH,),
    )


def disk_stalled(cluster: Cluster, node: Node, *, duration: float = 30) -> Fault:
    """Block every write to the broker's disk. Without a heal, the stall ends a minute after ``duration`` seconds."""
    disks = node.get_disks()
    service = node.service
    return Fault(
        title=f"disk of {node} stalled",
        inject=lambda: disks.stall(service, duration + STALL_MARGIN),
        heal=lambda: disks.resume(service),
        in_effect=lambda: disks.is_stalled(service),
        is_gone=lambda: all_nodes_joined(cluster) and disks.measure_free(service) > 0,
        targets=(service,),
        undone=lambda: disks.measure_free(service) > 0,
    )
