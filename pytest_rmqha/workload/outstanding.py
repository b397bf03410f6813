"""The end of a workload: waiting for confirmed messages that have not arrived, and searching their queues for them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base.timeline import Timeline
from pytest_rmqha.base.waiting import Budget, await_match, seconds
from pytest_rmqha.errors import BudgetSpent, HarnessError
from pytest_rmqha.model.protocols import ClientWire

DEAD_SESSION_BUDGET = seconds(75)
"""How long to wait for the broker to requeue the messages of a dead session."""
ANSWER_MARGIN = 15
"""The seconds that the load client may take to answer, beyond the wait that it was asked for."""
MOST_SWEPT = 100_000  # messages per queue
QUEUE_DELETED = "NOT_FOUND - no queue"
"""The error for a deleted queue. A queue whose node or process is down gets a different NOT_FOUND text."""
Queues = Sequence[str]


class Outstanding(NamedTuple):
    queues: Queues = ()
    is_held: bool = False
    """Whether the broker still had messages of these queues when the wait ran out."""


def await_outstanding(
    wire: ClientWire, timeline: Timeline, holds: Callable[[Queues], bool], settle: Budget
) -> Outstanding:
    """Let the consumers finish, and return the queues from which confirmed messages are still missing.

    Messages that a dead session holds unacknowledged are late, not lost, so they are waited for. Such sessions remain
    when the VIP leaves a running HAProxy: the broker keeps their prefetched messages until two heartbeats (20 s each)
    are missed.
    """
    consumers = _DrainingConsumers(wire)
    with timeline.waiting("messages in transit to the consumers"):
        consumers.drain(duration=settle.seconds, quiet=1.0, within=settle.seconds + ANSWER_MARGIN)
    if not consumers.incomplete_queues:
        return Outstanding()

    def is_nothing_held() -> bool:
        # Ask the broker first, so that a message that leaves its queue meanwhile still has time to arrive.
        was_held = bool(consumers.incomplete_queues) and holds(consumers.incomplete_queues)
        consumers.drain(duration=10.0, quiet=0.5, within=30)
        return not was_held or consumers.missing == 0

    what = "messages held by a dead session"
    is_held = False
    with timeline.waiting(what):
        try:
            await_match(is_nothing_held, bool, what=what, within=DEAD_SESSION_BUDGET, every=0.5)
        except BudgetSpent:
            is_held = True
    return Outstanding(tuple(consumers.incomplete_queues) if consumers.missing else (), is_held)


@dataclass
class _DrainingConsumers:
    """The load client's consumers, and what they still lacked after the last ``drain``."""

    wire: ClientWire
    missing: int = 0
    """The number of confirmed messages that have not arrived."""
    incomplete_queues: Queues = ()
    """The queues of those messages, as far as they have a running consumer."""

    def drain(self, *, duration: float, quiet: float, within: float) -> None:
        """Let them run until nothing has arrived for ``quiet`` seconds, and for ``duration`` seconds at most."""
        request = {"quiet": quiet, "for": duration}
        answer = self.wire.ask("drain", within=within, **request)
        self.missing = int(answer["missing"])
        self.incomplete_queues = answer["queues"]


class Swept(NamedTuple):
    undrained: frozenset[str]
    """The queues that held too many messages or were unreachable."""
    emptied: frozenset[str]
    """The queues that were seen empty. A deleted queue is in neither set."""


def sweep(wire: ClientWire, queues: Queues, broker: Callable[[], str]) -> Swept:
    """Fetch the remaining messages directly from a broker, because a message that is still queued is not lost."""
    undrained, emptied = set(), set()
    for queue in queues:
        try:
            answer = wire.ask("get", queue=queue, host=broker(), limit=MOST_SWEPT, within=60)
        except HarnessError as error:
            if QUEUE_DELETED not in str(error):
                undrained.add(queue)
            continue
        if answer["is_empty"]:
            emptied.add(queue)
        else:
            undrained.add(queue)
    return Swept(frozenset(undrained), frozenset(emptied))
