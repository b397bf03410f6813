"""Counts of subscriptions on the brokers, which include those of stale sessions until their heartbeats expire."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pytest_rmqha import clock
from pytest_rmqha.cluster import Cluster
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.waiting import Budget, matches_in_time, seconds
from pytest_rmqha.workload.workload import SHORT_HEARTBEAT

COUNTED_WITHIN = seconds(10)
STABLE_FOR = SHORT_HEARTBEAT  # seconds in which every client detects the move
# Two missed heartbeats, the check that detects them, and the time that the count must then be stable.
GONE_WITHIN = seconds(3 * SHORT_HEARTBEAT + 10 + STABLE_FOR)


def await_more_subscriptions(cluster: Cluster, queues: Sequence[str], *, than: int) -> int:
    return _poll_count(cluster, queues, lambda count: count > than, COUNTED_WITHIN)


def await_stable_subscriptions(cluster: Cluster, queues: Sequence[str], wanted: int) -> int:
    """Wait for the count to stay at ``wanted``: a stale and a missing consumer can briefly cancel each other out."""
    since: list[float] = []

    def has_settled(count: int) -> bool:
        if count != wanted:
            since.clear()
        elif not since:
            since.append(clock.now())
        return bool(since) and clock.now() - since[0] >= STABLE_FOR

    return _poll_count(cluster, queues, has_settled, GONE_WITHIN)


def _poll_count(cluster: Cluster, queues: Sequence[str], wanted: Callable[[int], bool], within: Budget) -> int:
    """Return the first count that satisfies ``wanted``, the last one on a timeout, or 0 if no broker answered."""
    seen = [0]

    def poll() -> int:
        api = cluster.any_answering().api
        seen.append(sum(api.consumers(cluster.vhost, queue) for queue in queues))
        return seen[-1]

    what = "the expected number of subscriptions"
    matches_in_time(poll, wanted, what=what, within=within, every=0.5, ignore=(ToolFailed, KeyError))
    return seen[-1]
