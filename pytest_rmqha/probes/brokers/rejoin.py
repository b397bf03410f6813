"""Measures how long a broker that was away needs to rejoin the cluster."""

from __future__ import annotations

from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.node import all_nodes_joined
from pytest_rmqha.probes.waits import time_match
from pytest_rmqha.scenarios.stage import Stage


def time_rejoin(stage: Stage, since: float, within: Budget) -> float:
    """Return the seconds until the cluster is whole, or infinity.

    A resumed node still lists its peers, but they have given it up, so a single poll of all nodes cannot be stale.
    """

    def is_whole() -> bool:
        return all_nodes_joined(stage.cluster) and stage.cluster.is_without_partitions_and_alarms()

    what = "all brokers to see each other without a partition"
    rejoined_at = time_match(stage, is_whole, bool, what, within=within, every=0.5, ignore=(HarnessError,))
    return rejoined_at - since
