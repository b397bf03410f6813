"""Finds the gaps in a history: the intervals in which a client stalled. Clients record none below 0.25 s."""

from __future__ import annotations

import math

from pytest_rmqha.workload.history import History, TrafficGap

BUCKET = 0.2
SAME_MOMENT = 0.001


def closed_gaps(history: History, kind: str) -> tuple[TrafficGap, ...]:
    """Return the gaps of one kind, without the consumers' final wait. An open gap ends with the workload."""
    last = history.window[1]
    closed = (
        TrafficGap(g.role, g.kind, g.start, g.end if math.isfinite(g.end) else last)
        for g in history.gaps
        if g.kind == kind
    )
    if kind == "publish":
        return tuple(closed)
    if any(stream.lost.count() or stream.unseen.count() for stream in history.streams):
        return tuple(closed)
    last_moved = _find_last_movement(history)
    return tuple(gap for gap in closed if not _is_idle_after(history, gap, last_moved))


def is_last_wait(history: History, gap: TrafficGap) -> bool:
    """Return whether the gap is a consumer's wait after the last message. It is no outage unless messages are missing."""
    return _is_idle_after(history, gap, _find_last_movement(history))


def _find_last_movement(history: History) -> float:
    buckets = (*history.rates.get("publish", ()), *history.rates.get("deliver", ()))
    return max((at for at, count in buckets if count), default=math.inf)


def _is_idle_after(history: History, gap: TrafficGap, last_moved: float) -> bool:
    if gap.start < last_moved - BUCKET:
        return False
    return not any(g.kind == "publish" and g.start < gap.end and g.end > gap.start for g in history.gaps)


def worst_gap(history: History, kind: str) -> TrafficGap | None:
    return max(closed_gaps(history, kind), key=lambda gap: gap.seconds, default=None)


def is_open(history: History, gap: TrafficGap) -> bool:
    """Return whether the client was still waiting when the workload ended.

    The window can end with the last delivery. A gap which that delivery closed ends there too, but its client ran on.
    """
    if gap.end < history.window[1]:
        return False
    spans = [span for span in history.activity if (span.name, span.kind) == (gap.role, gap.kind)]
    return not any(span.end > gap.end + SAME_MOMENT for span in spans)


def seconds_or_less(gap: float) -> str:
    return f"{gap:.2f} s" if gap else "below 0.25 s"


def merge_gaps(history: History, kind: str) -> tuple[tuple[float, float], ...]:
    """Return the gaps of all clients, with overlapping ones merged."""
    joined: list[tuple[float, float]] = []
    for gap in sorted(closed_gaps(history, kind), key=lambda gap: gap.start):
        if joined and gap.start <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(joined[-1][1], gap.end))
        else:
            joined.append((gap.start, gap.end))
    return tuple(joined)
