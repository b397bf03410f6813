"""The standard load with short heartbeats, for faults that leave stale sessions.

When the VIP leaves a running or frozen HAProxy, each old consumer session keeps up to 200 prefetched messages until its
heartbeat expires. That takes a minute with the reference heartbeat of 20 s, and 8 s with 4 s.
"""

from __future__ import annotations

import dataclasses

from pytest_rmqha.lease import Stage
from pytest_rmqha.workload.workload import Workload

HEARTBEAT = 4


def short_heartbeat_load(stage: Stage) -> Workload:
    """Return a load on a replicated and a quorum queue that are led by different brokers."""
    first, second, *_ = stage.cluster.nodes
    queues = stage.replicated("ha.load", home=first), stage.quorum("quorum.load", home=second)
    return shorten_heartbeats(stage.workload(*queues))


def shorten_heartbeats(workload: Workload) -> Workload:
    """Give the clients of a workload that has not started yet a short heartbeat, and return it."""
    workload.access = dataclasses.replace(workload.access, heartbeat=HEARTBEAT)
    return workload
