"""The numbers of messages that the faults put at risk, and the room that they need on a broker."""

from __future__ import annotations

from collections.abc import Sequence

SMALL_MESSAGE = 64  # bytes

# For the test's own queues
TEST_BACKLOG = 2000
"""The messages that wait in each queue of a broker that is about to fail."""
MOST_PER_PUBLISHER = 3000
"""A publisher that adds to a backlog ends after this many messages, however long the fault lasts."""
BURST = 20_000
"""The most messages of the publisher that keeps its window full while a leader is killed."""

# For all the user's queues together
USER_HELD = 1000
"""The unacknowledged messages when their leader is killed."""
USER_BACKLOG = 2000
"""The backlog of small messages, unless the agreement states one."""
USER_TRAFFIC = 12_000
"""The most messages that are added to it."""

MOST_SMALL_MESSAGES = 40_000
"""These loads never have more messages waiting at once on servers."""
OVERHEAD = 1000
"""The bytes that a broker may need for a message besides its body."""
COPIES = 2
"""A message is on disk in a log and in a segment, and twice in memory during garbage collection."""


def measure_bodies(agreed_messages: int, message_size: int) -> int:
    """Return the most bytes of message bodies that wait at once, given those of the agreement's load."""
    return MOST_SMALL_MESSAGES * SMALL_MESSAGE + agreed_messages * message_size


def measure_room(agreed_messages: int, message_size: int) -> int:
    """Return the bytes of memory, and likewise of disk, that those messages may take on a broker that has them all."""
    overhead = (MOST_SMALL_MESSAGES + agreed_messages) * OVERHEAD
    return COPIES * (measure_bodies(agreed_messages, message_size) + overhead)


def divide_within(total: int, limits: Sequence[float]) -> list[int]:
    """Divide ``total`` as evenly as the ``limits`` allow. The shares add up to less if the limits do."""
    shares = [0] * len(limits)
    left = total
    tightest_first = sorted(range(len(limits)), key=lambda index: limits[index])
    for served, index in enumerate(tightest_first):
        even_share = left // (len(limits) - served)
        shares[index] = int(min(even_share, limits[index]))
        left -= shares[index]
    return shares
