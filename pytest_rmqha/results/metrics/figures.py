"""Computes the figures of one experiment, and formats them as JUnit properties and Allure performance metrics.

Times are in seconds and counts in messages. Events before ``scenario.begin`` are ignored.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from pytest_rmqha.results.metrics.gaps import merge_gaps, worst_gap
from pytest_rmqha.results.metrics.latency import KINDS, RANKS, latencies
from pytest_rmqha.results.metrics.milestones import outages
from pytest_rmqha.results.metrics.phases import OutageMilestones, describe_longest_phase
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History


@dataclass(frozen=True)
class Figures:
    """The message counts and outages of one workload.

    ``longest_*`` is the longest stall of any client (a lower bound if it had not ended), and ``*_total`` the time in
    which at least one client stalled. Both are None if no such client ran. ``undecided`` counts confirmed messages that
    neither arrived nor were searched for, for the reason in ``why_undecided``. ``resent`` counts the duplicates that
    the publisher sent itself.
    """

    attempted: int
    confirmed: int
    refused: int
    unknown: int
    delivered: int
    lost: int
    undecided: int
    recovered: int
    duplicated: int
    resent: int
    unexpected: int
    connects: int
    failed_connects: int
    longest_outage: float | None
    longest_delivery_gap: float | None
    outage_total: float | None
    delivery_gap_total: float | None
    outages: tuple[OutageMilestones, ...]
    why_undecided: str = ""


def figures(history: History, events: Sequence[Event]) -> Figures:
    streams = history.streams
    was_active = {
        "publish": any(s.attempted for s in streams),
        "deliver": any(s.delivered.count() for s in streams),
    }

    def is_measured(kind: str) -> bool:
        has_client = was_active[kind] or history.rates.get(kind) or any(gap.kind == kind for gap in history.gaps)
        return bool(has_client) and history.window[1] > history.window[0]

    def longest(kind: str) -> float | None:
        gap = worst_gap(history, kind)
        return (gap.seconds if gap else 0.0) if is_measured(kind) else None

    def total(kind: str) -> float | None:
        return sum(end - start for start, end in merge_gaps(history, kind)) if is_measured(kind) else None

    return Figures(
        attempted=sum(s.attempted for s in streams),
        confirmed=sum(s.confirmed.count() for s in streams),
        refused=sum(s.nacked.count() + s.returned.count() for s in streams),
        unknown=sum(s.unknown.count() for s in streams),
        delivered=sum(s.delivered.count() for s in streams),
        lost=sum(s.lost.count() for s in streams),
        undecided=sum(s.unseen.count() for s in streams),
        recovered=sum(s.recovered.count() for s in streams),
        duplicated=sum(s.repeated.count() for s in streams),
        resent=sum((s.repeated & s.republished).count() for s in streams),
        unexpected=history.unexpected.count,
        connects=sum(c.ok for c in history.connects),
        failed_connects=sum(not c.ok for c in history.connects),
        longest_outage=longest("publish"),
        longest_delivery_gap=longest("deliver"),
        outage_total=total("publish"),
        delivery_gap_total=total("deliver"),
        outages=outages(history, events),
        why_undecided=history.why_undecided,
    )


def properties(history: History, events: Sequence[Event]) -> list[tuple[str, str]]:
    """Return ``rmq.outage.N.*`` for the Nth fault, in seconds, and ``rmq.latency.KIND.WINDOW.RANK_ms``."""
    found = outages(history, events)
    rows: list[tuple[str, str]] = []
    for number, outage in enumerate(found, 1):
        rows.append((f"rmq.outage.{number}.fault", outage.fault))
        rows.append((f"rmq.outage.{number}.seconds", f"{outage.seconds:.3f}"))
        rows += [(f"rmq.outage.{number}.phase.{name}", f"{seconds:.3f}") for name, seconds in _phases(outage).items()]
        if outage.dominating is not None:
            rows.append((f"rmq.outage.{number}.dominating", outage.dominating.label.value))
    if line := describe_longest_phase(found):
        rows.append(("rmq.dominating", line))
    return rows + [(f"rmq.{name}_ms", f"{value:.3f}") for name, value in _latencies(history, events)]


def measurements(name: str, history: History, events: Sequence[Event], start: int, stop: int) -> list[dict[str, Any]]:
    """Return the rows of a ``performance.json``, in milliseconds. ``start`` and ``stop`` count from the epoch.

    With several faults, each phase has its longest value. See https://allurereport.org/docs/performance-metrics/
    """
    values: dict[str, float] = {}
    numbers = figures(history, events)
    for key, seconds in (("publish", numbers.longest_outage), ("deliver", numbers.longest_delivery_gap)):
        if seconds is not None:
            values[f"outage.{key}"] = seconds * 1e3
    for outage in numbers.outages:
        for phase, seconds in _phases(outage).items():
            values[f"phase.{phase}"] = max(values.get(f"phase.{phase}", 0.0), seconds * 1e3)
    values |= dict(_latencies(history, events))
    return [
        {"id": name, "key": key, "value": round(value, 3), "start": start, "stop": stop}
        for key, value in values.items()
    ]


def _phases(outage: OutageMilestones) -> dict[str, float]:
    """Return name -> seconds. Phases with the same name are added up."""
    found: dict[str, float] = {}
    for phase in outage.phases:
        name = _name(phase.label)
        found[name] = found.get(name, 0.0) + phase.seconds
    return found


def _latencies(history: History, events: Sequence[Event]) -> Iterator[tuple[str, float]]:
    for kind, label in KINDS.items():
        for window, found in latencies(history, events, kind).items():
            for rank in RANKS:
                yield f"latency.{_name(label)}.{_name(window)}.{rank}", getattr(found, rank) * 1e3


def _name(label: str) -> str:
    return label.lower().replace(" ", "_")
