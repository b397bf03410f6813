"""The check on delivery order within one stream.

Redelivered and republished messages are ignored, because they arrive late by design. The load client compares only
messages that went through the same channel to the same consumer.
"""

from __future__ import annotations

from pytest_rmqha.checkers.verdict import format_ranges
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import History, Stream

ORDER = "order_is_kept"


def order_is_kept(history: History) -> Verdict:
    """Check that no message arrives after a later one of its stream. Undecided unless two could be compared."""
    delivered = [stream.delivered.count() for stream in history.streams]
    if max(delivered, default=0) < 2:
        total = format_count(sum(delivered), "message")
        reason = f"not measured: no publisher had two messages delivered ({total} in total)"
        return Verdict(Outcome.UNDECIDED, ORDER, reason)

    compared = [_count_compared(stream) for stream in history.streams]
    if max(compared) < 2:
        reason = f"not measured: {sum(delivered)} messages arrived, but redelivered ones have no order to compare"
        return Verdict(Outcome.UNDECIDED, ORDER, reason)

    out_of_order = sum(stream.out_of_order.count for stream in history.streams)
    if not out_of_order:
        reason = f"all {sum(compared)} compared messages arrived in publishing order"
        if sum(delivered) > sum(compared):
            reason += f"; {sum(delivered) - sum(compared)} more were redelivered or republished, and not compared"
        return Verdict(Outcome.HELD, ORDER, reason, measured=0, budget=0, unit="messages")

    evidence = tuple(_describe_disorder(stream) for stream in history.streams if stream.out_of_order.count)
    reason = f"{out_of_order} of {sum(compared)} compared messages arrived out of publishing order"
    return Verdict(Outcome.BROKEN, ORDER, reason, evidence=evidence, measured=out_of_order, budget=0, unit="messages")


def _count_compared(stream: Stream) -> int:
    return stream.delivered.count() if stream.compared is None else stream.compared


def _describe_disorder(stream: Stream) -> str:
    numbers = format_ranges(sorted(set(stream.out_of_order.examples)))
    return f"{stream.name} (queue {stream.queue}): {stream.out_of_order.count} out of order, including {numbers}"
