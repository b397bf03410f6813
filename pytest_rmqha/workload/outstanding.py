"""The end of a load: what was confirmed and has not arrived yet is waited for, and looked for where it should be."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.outside import ClientWire
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.waiting import Budget, await_match, seconds

LATE = seconds(75)
MOST_SWEPT = 100_000
GONE = "NOT_FOUND - no queue"
"""Of one whose home is down, or whose process is stopped, a broker says NOT_FOUND in other words."""
Queues = Sequence[str]


def drained(wire: ClientWire, timeline: Timeline, holds: Callable[[Queues], bool], settle: Budget) -> Queues:
    """Let the consumers finish; returns the queues that still owe something.

    What a dead session holds unacknowledged is *late*, not lost: it is waited for. A VIP that moves away from a living haproxy
    leaves such sessions: nobody tells the broker, which holds their prefetched messages until two heartbeats (20 s each) have
    failed to come.
    """
    with timeline.waiting("what is on its way to the consumers"):
        answer = wire.ask("drain", within=settle.seconds + 15, quiet=1.0, **{"for": settle.seconds})
    if not answer["queues"]:
        return ()

    def held() -> int:
        nonlocal answer
        is_held = bool(answer["queues"]) and holds(answer["queues"])
        answer = wire.ask("drain", within=30, quiet=0.5, **{"for": 10.0})
        return int(answer["missing"]) if is_held else 0

    with timeline.waiting("messages that a dead session holds"), contextlib.suppress(BudgetSpent):
        await_match(held, lambda n: n == 0, what="messages that a dead session holds", within=LATE, every=0.5)
    return tuple(answer["queues"]) if int(answer["missing"]) else ()


def sweep(wire: ClientWire, queues: Queues, broker: Callable[[], str]) -> frozenset[str]:
    """Nothing is lost that is still in its queue. No consumer got to it, so a broker is asked past the balancers.

    Returns the queues that nobody has seen empty or gone: they had more than could be taken out, or were out of reach.
    """
    return frozenset(queue for queue in queues if not _is_emptied(wire, queue, broker))


def _is_emptied(wire: ClientWire, queue: str, broker: Callable[[], str]) -> bool:
    try:
        answer = wire.ask("get", queue=queue, host=broker(), limit=MOST_SWEPT, within=60)
    except HarnessError as error:
        return GONE in str(error)
    # The client of a kept stack may be an older one, which says nothing of it.
    return bool(answer.get("is_empty", True))
