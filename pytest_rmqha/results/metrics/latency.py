"""Computes latency percentiles before, during and after the faults, from the histogram of each second.

A message that was never sent, confirmed or delivered has no latency, so read the percentiles together with the gaps and
the counts of unknown and lost messages.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import accumulate

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.workload.fault_intervals import began_at, find_fault_intervals
from pytest_rmqha.workload.history import History, TrafficKind

LATENCY_NAMES = {TrafficKind.PUBLISH: "confirm", TrafficKind.DELIVER: "end to end"}
RANKS = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "max": 1.0}
MILLISECONDS_PER_SECOND = 1e3
MICROSECONDS_PER_SECOND = 1e6


class LatencyWindow(StrEnum):
    """A part of the workload, relative to its faults."""

    OVERALL = "whole load"
    BEFORE = "before"
    DURING = "during"
    AFTER = "after"


@dataclass(frozen=True)
class Percentiles:
    """The nearest-rank percentiles of ``count`` messages, in seconds, accurate to 3.2 %."""

    count: int
    p50: float
    p90: float
    p99: float
    max: float

    @property
    def by_rank(self) -> dict[str, float]:
        return {rank: getattr(self, rank) for rank in RANKS}

    def __str__(self) -> str:
        return ", ".join(f"{rank} {milliseconds(seconds)} ms" for rank, seconds in self.by_rank.items())


def latencies(history: History, events: Sequence[Event], kind: str) -> dict[LatencyWindow, Percentiles]:
    """Return the percentiles of the time to the confirm (``publish``) or to the first delivery (``deliver``).

    *Before* has the messages completed before the first injection, *after* those sent once the last fault was gone, and
    *during* the rest, with up to a second more on either side. Without a fault there is one window. Empty windows are
    omitted.
    """
    faults = find_fault_intervals(events, began_at(history, events))
    first_injected = min((fault.injected for fault in faults), default=math.inf)
    last_gone = max((fault.gone for fault in faults), default=math.inf)

    histograms: dict[LatencyWindow, Counter[int]] = {window: Counter() for window in LatencyWindow}
    for second, steps in history.latencies.get(kind, ()):
        for micros, count in steps:
            sent_at = second - micros / MICROSECONDS_PER_SECOND
            if not faults:
                window = LatencyWindow.OVERALL
            elif second + 1 <= first_injected:
                window = LatencyWindow.BEFORE
            elif sent_at >= last_gone:
                window = LatencyWindow.AFTER
            else:
                window = LatencyWindow.DURING
            histograms[window][micros] += count
    return {window: percentiles(histogram) for window, histogram in histograms.items() if histogram}


def percentiles(counts: Mapping[int, int]) -> Percentiles:
    """Return the percentiles of a non-empty histogram (microseconds -> count)."""
    steps = sorted(counts)
    running_totals = list(accumulate(counts[micros] for micros in steps))
    total = running_totals[-1]

    seconds_by_rank = {}
    for rank, share in RANKS.items():
        index = bisect_left(running_totals, math.ceil(share * total))
        seconds_by_rank[rank] = steps[index] / MICROSECONDS_PER_SECOND
    return Percentiles(count=total, **seconds_by_rank)


def milliseconds(seconds: float) -> str:
    """Format seconds as milliseconds with about three significant digits: 0.84, 12.3, 4,510."""
    value = seconds * MILLISECONDS_PER_SECOND
    if value < 10:
        return f"{value:.2f}"
    if value < 100:
        return f"{value:.1f}"
    return f"{value:,.0f}"
