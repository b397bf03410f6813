"""Counts the subscriptions to queues after their consumers have reconnected.

A broker includes those of abandoned connections until their heartbeats expire, so the count first rises and then falls
back.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from pytest_rmqha.base import clock
from pytest_rmqha.base.waiting import Budget, seconds
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.probes.waits import poll_for_last_answer
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.workload.workload import SHORT_HEARTBEAT

COUNTED_WITHIN = seconds(10)
STABLE_FOR = SHORT_HEARTBEAT  # seconds in which every client notices that its connection is dead
# Two missed heartbeats, the check that detects them, and the time that the count must then be stable.
GONE_WITHIN = seconds(3 * SHORT_HEARTBEAT + 10 + STABLE_FOR)


def await_more_subscriptions(cluster: Cluster, queues: Sequence[str], *, than: int) -> int:
    """Return the number of subscriptions to the queues once it exceeds ``than``, or on a timeout."""
    return _poll_count(cluster, queues, lambda count: count > than, COUNTED_WITHIN)


def await_stable_subscriptions(cluster: Cluster, queues: Sequence[str], wanted: int) -> int:
    """Wait for the count to stay at ``wanted``: a stale and a missing consumer can briefly cancel each other out."""
    return _poll_count(cluster, queues, _StableCount(wanted).observe, GONE_WITHIN)


@dataclass
class _StableCount:
    """Tracks how long a count has had the wanted value."""

    wanted: int
    correct_since: float | None = None

    def observe(self, count: int) -> bool:
        """Record a count, and return whether it has been correct for ``STABLE_FOR`` seconds."""
        if count != self.wanted:
            self.correct_since = None
            return False
        if self.correct_since is None:
            self.correct_since = clock.now()
        return clock.now() - self.correct_since >= STABLE_FOR


def _poll_count(cluster: Cluster, queues: Sequence[str], is_expected: Callable[[int], bool], within: Budget) -> int:
    """Return the first count that ``is_expected``, the last one on a timeout, or 0 if no broker answered."""

    def count_subscriptions() -> int:
        api = cluster.any_answering().api
        return sum(api.consumers(cluster.vhost, queue) for queue in queues)

    return poll_for_last_answer(
        count_subscriptions,
        is_expected,
        default=0,
        what="the expected number of subscriptions",
        within=within,
        every=0.5,
        ignore=(ToolFailed, KeyError),
    )


@dataclass(frozen=True)
class SubscriptionExpiry:
    """How many subscriptions the brokers counted after the consumers had reconnected."""

    peak_count: int  # while stale subscriptions existed beside the new ones
    final_count: int
    took: float  # seconds until the count was as expected; infinity if it never was


def watch_stale_subscriptions(
    cluster: Cluster, queues: Sequence[str], *, expected: int, since: float
) -> SubscriptionExpiry:
    """Wait for the count to rise as the consumers subscribe again, and to fall back as their old sessions expire."""
    peak_count = await_more_subscriptions(cluster, queues, than=expected)
    final_count = await_stable_subscriptions(cluster, queues, expected)
    if final_count != expected:
        return SubscriptionExpiry(peak_count, final_count, took=math.inf)
    return SubscriptionExpiry(peak_count, final_count, took=clock.now() - since)
