"""Chooses the queues to fill to their length limit, and works out how long a limit lasts."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.queues.plan import MESSAGE_BYTES, Plan, Target, limits_in_reach, make_plan
from pytest_rmqha.queues.queue import LossyQueues

LENGTH_LIMITS = ("max-length", "max-length-bytes")
MAX_FILL, MAX_FILLED_QUEUES = 20_000, 10
MESSAGE_SIZES = (MESSAGE_BYTES, 1024)
"""The larger size reaches a limit in bytes that the smaller one would need more than ``MAX_FILL`` messages for."""
EXCESS = 500
"""Messages beyond the limit. A quorum queue accepts those in flight before it rejects any."""


@dataclass(frozen=True)
class Fill:
    """How to exceed the limit of ``target``, which represents the queues in ``kind``."""

    target: Target
    count: int
    size: int
    kind: tuple[Target, ...]


def plan_fills(plan: Plan) -> list[Fill]:
    """Return a fill for the shortest queue of each kind. Those that must reject publishes come first."""
    fills = [fill for kind in plan.kinds for fill in sorted(_list_fills(kind), key=lambda f: (f.size, f.count))[:1]]
    return sorted(fills, key=lambda fill: not fill.target.queue.rejects_publishes)[:MAX_FILLED_QUEUES]


def _list_fills(kind: tuple[Target, ...]) -> Iterator[Fill]:
    # The backlog of a failover exceeds a low length limit already, and a short timer would cause losses of its own.
    for target in (target for target in kind if not limits_in_reach(target.queue)):
        for size in (size for size in MESSAGE_SIZES if target.queue.capacity(size) <= MAX_FILL):
            yield Fill(target, math.ceil(target.queue.capacity(size)) + EXCESS, size, kind)


def is_bounded(target: Target) -> bool:
    return math.isfinite(target.queue.capacity(MESSAGE_BYTES))


def list_bounded(plan: Plan, lossy: Sequence[LossyQueues]) -> list[Target]:
    """Return the queues with a length limit. A shovel's source is included: it cannot be filled, but its settings count."""
    without_consumers = make_plan(replace(plan.inventory, consumed=()), lossy)
    return [target for target in without_consumers.targets if is_bounded(target)]


def drops_by_definition(target: Target) -> bool:
    """Return whether the queue is defined to discard its oldest messages when it is full."""
    return is_bounded(target) and not target.queue.rejects_publishes and not target.dead_letter_queues


def format_duration(seconds: float) -> str:
    if seconds < 120:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 7200 else f"{seconds / 3600:.1f} h"
