"""Reads how far the log of each replica of a quorum queue has got."""

from __future__ import annotations

import re

from pytest_rmqha.base.waiting import seconds, with_grace
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.probes.waits import time_match
from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Cluster

LOG_INDEX = re.compile(r'Log Index">>,\s*(\d+)')  # {<<"Last Log Index">>,102003}


def read_log_indexes(cluster: Cluster, queue: str) -> list[int]:
    """Return the last log index of each running replica. The management API calls one online while it is behind."""
    status = cluster.any_answering().evaluate(f'rabbit_quorum_queue:status(<<"{cluster.vhost}">>, <<"{queue}">>).')
    return [int(index) for index in LOG_INDEX.findall(status)]


def await_log_index(stage: Stage, queue: str, last: int) -> float:
    """Return the time at which every replica's log had reached the index ``last``, or infinity."""

    def is_synced() -> bool:
        caught_up = [index for index in read_log_indexes(stage.cluster, queue) if index >= last]
        return len(caught_up) == len(stage.cluster.nodes)

    what = f"every replica of {queue} to catch up"
    return time_match(stage, is_synced, bool, what, within=with_grace(seconds(60)), ignore=(HarnessError,))
