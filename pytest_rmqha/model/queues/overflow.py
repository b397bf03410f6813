"""Chooses the queues to fill to their length limit, and works out how long a limit lasts."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.queues.plan import MESSAGE_BYTES, Plan, Target, limits_in_reach, make_plan
from pytest_rmqha.model.queues.queue import LossyQueues

LENGTH_LIMITS = ("max-length", "max-length-bytes")
MAX_FILL = 20_000
"""The highest limit, in messages, to which a queue is filled."""
MAX_FILLED_QUEUES = 10
MESSAGE_SIZES = (MESSAGE_BYTES, 1024)
"""The larger size reaches a limit in bytes that the smaller one would need more than ``MAX_FILL`` messages for."""
EXCESS = 500
"""Messages beyond the limit. A quorum queue accepts those in flight before it rejects any."""


@dataclass(frozen=True)
class Fill:
    """A plan to exceed the limit of ``target`` with ``count`` messages of ``size`` bytes.

    The target represents all queues in ``kind``.
    """

    target: Target
    count: int
    size: int
    kind: tuple[Target, ...]


def plan_fills(plan: Plan) -> list[Fill]:
    """Return a fill for the shortest queue of each kind. Those that must reject publishes come first."""
    fills = []
    for kind in plan.kinds:
        candidates = list(_list_fills(kind))
        if candidates:
            fills.append(min(candidates, key=lambda fill: (fill.size, fill.count)))

    fills.sort(key=lambda fill: not fill.target.queue.asks_to_reject_publishes)
    return fills[:MAX_FILLED_QUEUES]


def _list_fills(kind: tuple[Target, ...]) -> Iterator[Fill]:
    for target in kind:
        # A failover's backlog exceeds a low length limit already, and a short timer would cause losses of its own.
        if limits_in_reach(target.queue):
            continue
        for size in MESSAGE_SIZES:
            capacity = target.queue.capacity(size)
            if capacity <= MAX_FILL:
                yield Fill(target=target, count=math.ceil(capacity) + EXCESS, size=size, kind=kind)


def is_bounded(target: Target) -> bool:
    return math.isfinite(target.queue.capacity(MESSAGE_BYTES))


def list_bounded(plan: Plan, lossy: Sequence[LossyQueues]) -> list[Target]:
    """Return the queues with a length limit.

    A shovel's source is included: it cannot be filled, but its settings count.
    """
    without_consumers = make_plan(replace(plan.inventory, consumed=()), lossy)
    return [target for target in without_consumers.targets if is_bounded(target)]


def drops_by_definition(target: Target) -> bool:
    """Return whether the queue is defined to discard its oldest messages when it is full."""
    return is_bounded(target) and not target.queue.asks_to_reject_publishes and not target.dead_letter_queues


def format_duration(seconds: float) -> str:
    """Format a duration in the largest unit of which it has at least two."""
    minutes = seconds / 60
    hours = seconds / 3600
    if hours >= 2:
        return f"{hours:.1f} h"
    if minutes >= 2:
        return f"{minutes:.0f} min"
    return f"{seconds:.0f} s"
