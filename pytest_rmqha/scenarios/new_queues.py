"""Lets the brokers write a test's new queues before a fault can kill them.

A broker that is killed just after a declaration restarts without the queue (docs/known-behaviour.md). That would fail
a user's test by chance. A scenario decides for itself, because it may be there to show this.
"""

from __future__ import annotations

from dataclasses import replace

from pytest_rmqha.base.timeline import EventKind
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.chaos import Chaos
from pytest_rmqha.faults.fault import Fault, FaultKind
from pytest_rmqha.stack.cluster import Cluster

MAY_KILL = frozenset({FaultKind.BROKER, FaultKind.HOST})


def await_new_queues(cluster: Cluster, chaos: Chaos, fault: Fault) -> None:
    """Wait for the brokers that no active fault has struck. If that fails, note it, and let the fault go ahead."""
    if MAY_KILL.isdisjoint(fault.kinds):
        return
    struck = {target for active in chaos.active for target in active.targets}
    running = tuple(node for node in cluster.nodes if node.service not in struck and node.answers())
    if not running:
        return
    try:
        queues = running[0].api.queues(cluster.vhost)
        quorum_queues = [str(queue["name"]) for queue in queues if queue.get("type") == "quorum"]
        replace(cluster, nodes=running).await_all_written(quorum_queues)
    except (HarnessError, KeyError) as error:
        cluster.timeline.add(EventKind.NOTE, fault.title, f"the new queues may not be on disk: {format_error(error)}")
