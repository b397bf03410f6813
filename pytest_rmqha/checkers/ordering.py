"""The check on delivery order within one stream.

Redelivered and republished messages are ignored, because they arrive late by design. The load client compares only messages
that went through the same channel to the same consumer.
"""

from __future__ import annotations

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.checkers.verdict import Outcome, Verdict, format_ranges
from pytest_rmqha.workload.history import History

ORDER = "order_is_kept"


def order_is_kept(history: History) -> Verdict:
    """Check that no message arrives after a later one of its stream. Undecided with fewer than two deliveries."""
    delivered = [stream.delivered.count() for stream in history.streams]
    if max(delivered, default=0) < 2:
        total = format_count(sum(delivered), "message")
        reason = f"not measured: no publisher had two messages delivered ({total} in total)"
        return Verdict(Outcome.UNDECIDED, ORDER, reason)
    wrong = sum(stream.out_of_order.count for stream in history.streams)
    if not wrong:
        reason = f"all {sum(delivered)} messages arrived in publishing order"
        return Verdict(Outcome.HELD, ORDER, reason, (), 0, 0, unit="messages")
    evidence = tuple(
        f"{s.name} (queue {s.queue}): {s.out_of_order.count} out of order, including {format_ranges(sorted(set(s.out_of_order.examples)))}"
        for s in history.streams
        if s.out_of_order.count
    )
    reason = f"{wrong} of {sum(delivered)} messages arrived out of publishing order"
    return Verdict(Outcome.BROKEN, ORDER, reason, evidence, wrong, 0, unit="messages")
