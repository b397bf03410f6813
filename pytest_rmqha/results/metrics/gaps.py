"""Finds the gaps in a history: the intervals in which a client stalled. Clients record none below 0.25 s."""

from __future__ import annotations

import math
from dataclasses import replace

from pytest_rmqha.checkers.availability.availability import IN_FLIGHT_SECONDS, gaps_under_load
from pytest_rmqha.checkers.availability.outages import get_end_time, is_ended_by_stop
from pytest_rmqha.workload.fault_intervals import FaultInterval
from pytest_rmqha.workload.history import Connect, History, TrafficGap, TrafficKind

BUCKET = 0.2
"""The load client counts messages in buckets of this many seconds."""
MOST_HELD = 500
"""For each stream. A consumer prefetches 200 messages, and a preempting balancer leaves two dead connections."""
SAME_MOMENT = 0.001
"""Times that differ by no more than this many seconds count as equal."""
SHORTEST_WAIT_FOR_REPAIR = 5.0
"""In seconds. A stall that began later than this before a repair may be an ordinary failover, or due to the repair."""
PINNED_CLIENTS = ("pinned", "c.pinned")
"""The publisher that a scenario keeps on one broker on purpose, and the consumer of its queue."""


def closed_gaps(history: History, kind: str) -> tuple[TrafficGap, ...]:
    """Return the gaps of one kind that count as stalls. An open gap ends with the workload.

    A pinned client waits for as long as the run keeps the fault, so its gaps are no outage of the stack.
    """
    history = history.without_waits_of(*PINNED_CLIENTS)
    _, workload_end = history.window
    gaps = tuple(_close(gap, workload_end) for gap in history.gaps if gap.kind == kind)
    if kind == TrafficKind.PUBLISH:
        return gaps

    under_load = {(gap.role, gap.start) for gap in gaps_under_load(history, kind)}
    gaps = tuple(gap for gap in gaps if (gap.role, gap.start) in under_load or not _is_late_wait(history, gap))
    if any(stream.lost.count() or stream.unseen.count() for stream in history.streams):
        return gaps  # the final wait was for missing messages, so it counts

    last_moved = _find_last_movement(history)
    return tuple(gap for gap in gaps if not _is_idle_after(history, gap, last_moved))


def _is_late_wait(history: History, gap: TrafficGap) -> bool:
    """Return whether a consumer's gap after the load is a wait for the last few messages, and not a stall.

    Such messages are missing, or a dead connection still holds them. The checks of stalls ignore this wait too.
    It is a stall if a publisher stalled as well, if a fault struck while the consumers emptied their queues, or if
    more messages followed than dead connections can hold.
    """
    later_deliveries = sum(count for at, count in history.rates.get(TrafficKind.DELIVER, ()) if at >= gap.end - BUCKET)
    if later_deliveries > MOST_HELD * len(history.streams):
        return False
    last_confirm = max(at for at, _ in history.rates[TrafficKind.PUBLISH])
    was_struck = any(last_confirm - IN_FLIGHT_SECONDS <= fault.start < gap.end for fault in history.faults)
    return not was_struck and not _has_stalled_publisher(history, gap)


def _has_stalled_publisher(history: History, gap: TrafficGap) -> bool:
    publisher_gaps = (other for other in history.gaps if other.kind == TrafficKind.PUBLISH)
    return any(other.start < gap.end and other.end > gap.start for other in publisher_gaps)


def _close(gap: TrafficGap, end: float) -> TrafficGap:
    return gap if math.isfinite(gap.end) else replace(gap, end=end)


def is_last_wait(history: History, gap: TrafficGap) -> bool:
    """Return whether the gap is a consumer's wait after the last message."""
    return _is_idle_after(history, gap, _find_last_movement(history))


def _find_last_movement(history: History) -> float:
    """Return the start of the last bucket with a confirm or a delivery."""
    buckets = (*history.rates.get(TrafficKind.PUBLISH, ()), *history.rates.get(TrafficKind.DELIVER, ()))
    return max((at for at, count in buckets if count), default=math.inf)


def _is_idle_after(history: History, gap: TrafficGap, last_moved: float) -> bool:
    """Return whether the gap began with the last message, and no publisher stalled during it."""
    return gap.start >= last_moved - BUCKET and not _has_stalled_publisher(history, gap)


def worst_gap(history: History, kind: str) -> TrafficGap | None:
    return max(closed_gaps(history, kind), key=lambda gap: gap.seconds, default=None)


def is_open(history: History, gap: TrafficGap) -> bool:
    """Return whether the client was still waiting when it was stopped, or the workload ended.

    The window can end with the last delivery. A gap which that delivery closed ends there too, but its client ran on.
    """
    if is_ended_by_stop(history, gap):
        return True
    _, workload_end = history.window
    if gap.end < workload_end:
        return False
    spans = [span for span in history.activity if (span.name, span.kind) == (gap.role, gap.kind)]
    return not any(span.end > gap.end + SAME_MOMENT for span in spans)


def measure_wait_until_repair(history: History, fault: FaultInterval) -> float:
    """Return the longest time of the fault for which a client waited without being served before the repair, or 0.

    Only a confirm or a delivery is service, so a publisher whose messages were refused until it was stopped counts.
    Nothing can serve a pinned client or the clients of a stopped cluster, so those do not.
    """
    if fault.stops_cluster or not math.isfinite(fault.healed):
        return 0.0

    longest = 0.0
    for gap in closed_gaps(history, TrafficKind.PUBLISH) + closed_gaps(history, TrafficKind.DELIVER):
        is_unserved = gap.end >= fault.healed or is_ended_by_stop(history, gap)
        if is_unserved:
            waited = min(gap.end, fault.healed) - max(gap.start, fault.injected)
            longest = max(longest, waited)
    return longest if longest >= SHORTEST_WAIT_FOR_REPAIR else 0.0


def measure_refusal_until_repair(history: History, fault: FaultInterval) -> float:
    """Return the longest time of the fault for which a client failed to connect, and never did before the repair, or 0.

    Open sessions may be served meanwhile, so this need not be a stall. It has the exceptions of a wait. A client does
    not count if it made no further attempt after another one, which had been refused for as long, was served.
    """
    if fault.stops_cluster or not math.isfinite(fault.healed):
        return 0.0

    failures_since_success: dict[str, list[Connect]] = {}  # by client
    recovered_at = -math.inf
    for attempt in sorted(history.connects, key=lambda attempt: attempt.at):
        if attempt.role in PINNED_CLIENTS or not fault.injected <= attempt.at < fault.healed:
            continue
        if not attempt.ok:
            failures_since_success.setdefault(attempt.role, []).append(attempt)
        elif get_end_time(attempt) < fault.healed:
            failures = failures_since_success.pop(attempt.role, [])
            if len(failures) > 1 and attempt.at - failures[0].at >= SHORTEST_WAIT_FOR_REPAIR:
                recovered_at = attempt.at

    longest = 0.0
    for failures in failures_since_success.values():
        if len(failures) == 1:  # chance can send one attempt to a broker that hangs
            continue
        if failures[-1].at < recovered_at:
            continue
        refused_until = min(get_end_time(failures[-1]), fault.healed)
        longest = max(longest, refused_until - failures[0].at)
    return longest if longest >= SHORTEST_WAIT_FOR_REPAIR else 0.0


def format_stall(seconds: float | None) -> str:
    """Format the length of a stall. 0 means that it was too short to be recorded."""
    if seconds is None:
        return "not measured"
    return f"{seconds:.2f} s" if seconds else "below 0.25 s"


def merge_gaps(history: History, kind: str) -> tuple[tuple[float, float], ...]:
    """Return the start and end of the gaps of all clients, with overlapping ones merged."""
    merged: list[TrafficGap] = []
    for gap in sorted(closed_gaps(history, kind), key=lambda gap: gap.start):
        if not merged or gap.start > merged[-1].end:
            merged.append(gap)
        elif gap.end > merged[-1].end:
            merged[-1] = replace(merged[-1], end=gap.end)
    return tuple((gap.start, gap.end) for gap in merged)
