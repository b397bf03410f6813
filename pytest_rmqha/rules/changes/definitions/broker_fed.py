"""Tells the exchanges that only the broker publishes to from those that clients publish to. No file states that."""

from __future__ import annotations

import math
import re
from collections import defaultdict

from pytest_rmqha.formats.definitions.dead_letter_routes import EXCHANGE
from pytest_rmqha.formats.definitions.declared_queues import EntryName
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.rules.changes.definitions.defined import Defined

_DEAD_LETTER_NAME = re.compile(r"dead|dl[xq]|fail|error|park|poison", re.IGNORECASE)
"""Matches ``orders.dlx`` and ``DeadLetters``."""


def is_delay_queue(queue: Queue, side: Defined) -> bool:
    """Return whether messages expire from the queue on purpose, into queues that are not meant for dead letters."""
    if math.isinf(queue.limit("message-ttl")):
        return False
    reach = side.revision.queues.trace_dead_letters(queue)
    names = [*reach.exchanges, *(receiver.name for receiver in reach.queues)]
    return bool(reach.queues) and not any(map(_DEAD_LETTER_NAME.search, names))


def find_dead_letter_exchanges(side: Defined) -> set[EntryName]:
    """Return the exchanges that lead only to receivers of dead letters. A delay queue feeds those of clients too."""
    effective = side.revision.queues
    receivers: dict[EntryName, set[Queue]] = defaultdict(set)
    for queue in effective.declared:
        if queue.setting(EXCHANGE) and not is_delay_queue(queue, side):
            receivers[queue.vhost, queue.setting(EXCHANGE)] |= effective.trace_dead_letters(queue).queues

    exchanges = set()
    for exchange, queues in receivers.items():
        if all(witness.queues <= queues for witness in side.witnesses.get(exchange, [])):
            exchanges.add(exchange)
    return exchanges
