"""Adapts the waits for recovery to the number of queues. The clients' service levels do not depend on it."""

from __future__ import annotations

from pytest_rmqha.base.waiting import Budget

MANY_QUEUES = 100
"""Up to this number, two cores meet every time limit."""
RECOVERY_PER_QUEUE = 0.1
"""Seconds for a booting broker to recover a queue. 1,000 quorum queues took 24 s on two idle cores, 61 s under load."""
PAUSE_PER_QUEUE = 0.003
"""Seconds between polls. Listing 1,000 queues takes a broker 0.3 s, and polling without a pause starves elections."""


def extend_for_queues(budget: Budget, queues: int) -> Budget:
    """Return the time allowed for a recovery. A budget of zero asks for a single poll, and stays zero."""
    extra = RECOVERY_PER_QUEUE * max(0, queues - MANY_QUEUES) if budget.stated else 0
    return Budget(budget.stated + extra, budget.measure)


def slow_down_for_queues(interval: float, queues: int) -> float:
    """Return the seconds between two polls during a recovery."""
    return interval + PAUSE_PER_QUEUE * max(0, queues - MANY_QUEUES)
