"""Finds the gaps in a history: the intervals in which a client stalled. Clients record none below 0.25 s."""

from __future__ import annotations

import math

from pytest_rmqha.workload.history import Gap, History

BUCKET = 0.2


def closed_gaps(history: History, kind: str) -> tuple[Gap, ...]:
    """Return the gaps of one kind, without the consumers' final wait. An open gap ends with the workload."""
    last = history.window[1]
    closed = (
        Gap(g.role, g.kind, g.start, g.end if math.isfinite(g.end) else last) for g in history.gaps if g.kind == kind
    )
    if kind == "publish":
        return tuple(closed)
    moved = [at for kind in ("publish", "deliver") for at, count in history.rates.get(kind, ()) if count]
    if not moved or any(stream.lost.count() or stream.unseen.count() for stream in history.streams):
        return tuple(closed)
    return tuple(gap for gap in closed if not _is_the_last_wait(history, gap, max(moved)))


def _is_the_last_wait(history: History, gap: Gap, last_moved: float) -> bool:
    """Return whether the gap is the consumers' wait for a further message after the last one, which is no outage."""
    if gap.start < last_moved - BUCKET:
        return False
    return not any(g.kind == "publish" and g.start < gap.end and g.end > gap.start for g in history.gaps)


def worst_gap(history: History, kind: str) -> Gap | None:
    return max(closed_gaps(history, kind), key=lambda gap: gap.seconds, default=None)


def is_open(history: History, gap: Gap) -> bool:
    """Return whether the gap lasted until the end of the workload."""
    return gap.end >= history.window[1]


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
