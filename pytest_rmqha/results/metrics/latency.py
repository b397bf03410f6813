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
from itertools import accumulate

from pytest_rmqha.results.metrics.fault_intervals import began_at, find_fault_intervals
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History

KINDS = {"publish": "confirm", "deliver": "end to end"}
OVERALL, BEFORE, DURING, AFTER = "whole load", "before", "during", "after"
RANKS = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "max": 1.0}


@dataclass(frozen=True)
class Percentiles:
    """The nearest-rank percentiles of ``count`` messages, in seconds, accurate to 3.2 %."""

    count: int
    p50: float
    p90: float
    p99: float
    max: float

    def __str__(self) -> str:
        return ", ".join(f"{rank} {milliseconds(getattr(self, rank))} ms" for rank in RANKS)


def latencies(history: History, events: Sequence[Event], kind: str) -> dict[str, Percentiles]:
    """Return window -> percentiles of the time to the confirm (``publish``) or to the first delivery (``deliver``).

    *Before* has the messages completed before the first injection, *after* those sent once the last fault was gone, and
    *during* the rest, with up to a second more on either side. Without a fault there is one window. Empty windows are
    omitted.
    """
    faults = find_fault_intervals(events, began_at(history, events))
    first = min((fault.injected for fault in faults), default=math.inf)
    last = max((fault.gone for fault in faults), default=math.inf)
    counts: dict[str, Counter[int]] = {name: Counter() for name in (OVERALL, BEFORE, DURING, AFTER)}
    for second, steps in history.latencies.get(kind, ()):
        for micros, count in steps:
            if not faults:
                window = OVERALL
            elif second + 1 <= first:
                window = BEFORE
            else:
                window = AFTER if second - micros / 1e6 >= last else DURING
            counts[window][micros] += count
    return {name: percentiles(found) for name, found in counts.items() if found}


def percentiles(counts: Mapping[int, int]) -> Percentiles:
    """Return the percentiles of a non-empty histogram (microseconds -> count)."""
    steps = sorted(counts)
    seen = list(accumulate(counts[micros] for micros in steps))
    ranks = {name: bisect_left(seen, math.ceil(share * seen[-1])) for name, share in RANKS.items()}
    return Percentiles(seen[-1], **{name: steps[at] / 1e6 for name, at in ranks.items()})


def milliseconds(seconds: float) -> str:
    """Format seconds as milliseconds with about three significant digits: 0.84, 12.3, 4,510."""
    value = seconds * 1e3
    return f"{value:.2f}" if value < 10 else f"{value:.1f}" if value < 100 else f"{value:,.0f}"
