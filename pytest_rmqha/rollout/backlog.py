"""Decides what a queue's limits allow it to do with the backlog that it holds during a rollout."""

from __future__ import annotations

from pytest_rmqha.model.queues.plan import MESSAGE_BYTES
from pytest_rmqha.model.queues.queue import Queue


def get_lifetime(queue: Queue) -> float:
    """Return the seconds for which the queue keeps a message without a consumer."""
    return min(queue.limit("message-ttl"), queue.limit("expires")) / 1000


def may_drop(queue: Queue, seconds: float, messages: int) -> bool:
    """Return whether the queue is defined to drop confirmed messages if it receives so many and holds them so long."""
    overflows = messages > queue.capacity(MESSAGE_BYTES) and not queue.rejects_publishes
    return queue.auto_delete or overflows or get_lifetime(queue) <= seconds
