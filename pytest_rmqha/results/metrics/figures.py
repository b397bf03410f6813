"""Computes the figures of one experiment, and formats them as JUnit properties and Allure performance metrics.

Times are in seconds and counts in messages. Events before ``scenario.begin`` are ignored.
"""

from __future__ import annotations

import math
import statistics
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from typing import Any

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.results.metrics.gaps import merge_gaps, worst_gap
from pytest_rmqha.results.metrics.latency import LATENCY_NAMES, MILLISECONDS_PER_SECOND, latencies
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.phases import OutageMilestones, describe_longest_phase
from pytest_rmqha.workload.history import History, TrafficKind


@dataclass(frozen=True)
class Figures:
    """The message counts and outages of one workload. A time is None if no client of its kind ran."""

    attempted: int
    confirmed: int
    refused: int
    unknown: int
    delivered: int
    lost: int
    undecided: int
    """The confirmed messages that neither arrived nor were searched for, for the reason in ``why_undecided``."""
    recovered: int
    duplicated: int
    resent: int
    """The duplicates that the publisher sent itself."""
    unexpected: int
    connects: int
    failed_connects: int
    longest_outage: float | None
    """The longest stall of any publisher. It is a lower bound if the stall had not ended."""
    longest_delivery_gap: float | None
    """The same for consumers."""
    outage_total: float | None
    """The time in which at least one publisher stalled."""
    delivery_gap_total: float | None
    """The same for consumers."""
    outages: tuple[OutageMilestones, ...]
    why_undecided: str = ""


def figures(history: History, events: Sequence[Event]) -> Figures:
    """Return the figures of a workload, added up over its streams."""
    streams = history.streams
    successful_connects = [attempt for attempt in history.connects if attempt.ok]
    return Figures(
        attempted=sum(stream.attempted for stream in streams),
        confirmed=sum(stream.confirmed.count() for stream in streams),
        refused=sum(stream.nacked.count() + stream.returned.count() for stream in streams),
        unknown=sum(stream.unknown.count() for stream in streams),
        delivered=sum(stream.delivered.count() for stream in streams),
        lost=sum(stream.lost.count() for stream in streams),
        undecided=sum(stream.unseen.count() for stream in streams),
        recovered=sum(stream.recovered.count() for stream in streams),
        duplicated=sum(stream.repeated.count() for stream in streams),
        resent=sum((stream.repeated & stream.republished).count() for stream in streams),
        unexpected=history.unexpected.count,
        connects=len(successful_connects),
        failed_connects=len(history.connects) - len(successful_connects),
        longest_outage=_measure_longest_stall(history, TrafficKind.PUBLISH),
        longest_delivery_gap=_measure_longest_stall(history, TrafficKind.DELIVER),
        outage_total=_measure_total_stall(history, TrafficKind.PUBLISH),
        delivery_gap_total=_measure_total_stall(history, TrafficKind.DELIVER),
        outages=outages(history, events),
        why_undecided=history.why_undecided,
    )


def measure_rate(history: History) -> int:
    """Return the confirms per second: the median of the seconds that had any, so that an outage does not lower it."""
    confirms_by_second: Counter[int] = Counter()
    for at, count in history.rates.get(TrafficKind.PUBLISH, ()):
        if count:
            confirms_by_second[math.floor(at)] += count
    return statistics.median_high(confirms_by_second.values()) if confirms_by_second else 0


def _measure_longest_stall(history: History, kind: TrafficKind) -> float | None:
    if not _has_client(history, kind):
        return None
    gap = worst_gap(history, kind)
    return gap.seconds if gap else 0.0


def _measure_total_stall(history: History, kind: TrafficKind) -> float | None:
    if not _has_client(history, kind):
        return None
    return sum(end - start for start, end in merge_gaps(history, kind))


def _has_client(history: History, kind: TrafficKind) -> bool:
    """Return whether the workload ran, and a client of this kind could have recorded a stall."""
    start, end = history.window
    if end <= start:
        return False
    if any(gap.kind == kind for gap in history.gaps):
        return True
    if _has_missed_every_fault(history, kind):
        return False
    if history.rates.get(kind):
        return True
    if kind is TrafficKind.PUBLISH:
        return any(stream.attempted for stream in history.streams)
    return any(stream.delivered.count() for stream in history.streams)


def _has_missed_every_fault(history: History, kind: TrafficKind) -> bool:
    """Return whether the clients of this kind ran only before and after the faults, as when a queue is filled first."""
    spans = [span for span in history.activity if span.kind == kind]
    if not spans or not history.faults:
        return False
    return not any(span.start < fault.end and span.end > fault.start for span, fault in product(spans, history.faults))


def properties(history: History, events: Sequence[Event]) -> list[tuple[str, str]]:
    """Return ``rmq.outage.N.*`` for the Nth fault, in seconds, and ``rmq.latency.KIND.WINDOW.RANK_ms``."""
    all_outages = outages(history, events)
    rows = []
    for number, outage in enumerate(all_outages, 1):
        prefix = f"rmq.outage.{number}"
        rows.append((f"{prefix}.fault", outage.fault))
        rows.append((f"{prefix}.seconds", f"{outage.seconds:.3f}"))
        for key, seconds in _sum_phases(outage).items():
            rows.append((f"{prefix}.{key}", f"{seconds:.3f}"))
        if outage.dominating is not None:
            rows.append((f"{prefix}.dominating", outage.dominating.kind.value))

    if longest_phase := describe_longest_phase(all_outages):
        rows.append(("rmq.dominating", longest_phase))
    for key, milliseconds in _list_latencies(history, events):
        rows.append((f"rmq.{key}_ms", f"{milliseconds:.3f}"))
    return rows


def measurements(name: str, history: History, events: Sequence[Event], start: int, stop: int) -> list[dict[str, Any]]:
    """Return the rows of a ``performance.json``, in milliseconds. ``start`` and ``stop`` count from the epoch.

    With several faults, each phase has its longest value. See https://allurereport.org/docs/performance-metrics/
    """
    totals = figures(history, events)
    values: dict[str, float] = {}
    if totals.longest_outage is not None:
        values["outage.publish"] = totals.longest_outage * MILLISECONDS_PER_SECOND
    if totals.longest_delivery_gap is not None:
        values["outage.deliver"] = totals.longest_delivery_gap * MILLISECONDS_PER_SECOND
    for outage in totals.outages:
        for key, seconds in _sum_phases(outage).items():
            values[key] = max(values.get(key, 0.0), seconds * MILLISECONDS_PER_SECOND)
    values.update(_list_latencies(history, events))

    return [
        {"id": name, "key": key, "value": round(value, 3), "start": start, "stop": stop}
        for key, value in values.items()
    ]


def _sum_phases(outage: OutageMilestones) -> dict[str, float]:
    """Return the seconds for each key such as ``phase.new_leader``. Phases of the same kind are added up."""
    seconds: dict[str, float] = {}
    for phase in outage.phases:
        key = _build_key("phase", phase.kind)
        seconds[key] = seconds.get(key, 0.0) + phase.seconds
    return seconds


def _list_latencies(history: History, events: Sequence[Event]) -> Iterator[tuple[str, float]]:
    """Yield each key such as ``latency.confirm.during.p99``, with its milliseconds."""
    for kind, name in LATENCY_NAMES.items():
        for window, percentiles in latencies(history, events, kind).items():
            for rank, seconds in percentiles.by_rank.items():
                yield _build_key("latency", name, window, rank), seconds * MILLISECONDS_PER_SECOND


def _build_key(*parts: str) -> str:
    return ".".join(parts).lower().replace(" ", "_")
