"""Lays out the chart of a run's outages: one bar for each fault, divided into phases."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from pytest_rmqha.report.document import Document
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import FaultOutage, Phase

GROUPS: Mapping[str, tuple[str, tuple[PhaseKind, ...]]] = {
    "notice": ("#56b4e9", (PhaseKind.BROKERS_NOTICE, PhaseKind.BALANCER_NOTICES, PhaseKind.CLIENT_NOTICES)),
    "move": ("#0072b2", (PhaseKind.NEW_LEADER, PhaseKind.VIP_MOVES)),
    "back": ("#e69f00", (PhaseKind.PUBLISHER_RECONNECTS, PhaseKind.CONSUMER_RECONNECTS)),
    "served": ("#009e73", (PhaseKind.FIRST_CONFIRM, PhaseKind.FIRST_DELIVERY)),
    "fault": ("#cc79a7", (PhaseKind.FAULT_LASTS, PhaseKind.HEALING)),
    "restart": ("#d55e00", (PhaseKind.BROKERS_DOWN, PhaseKind.BROKERS_START)),
    "missing": ("#f0e442", (PhaseKind.MISSING_MESSAGES,)),
    "never": ("#333333", (PhaseKind.UNFINISHED,)),
}
"""Legend entry -> its colour (from the Okabe-Ito palette) and its phases."""
COLOURS: Mapping[str, str] = {phase: colour for colour, phases in GROUPS.values() for phase in phases}

Segment = tuple[Phase, float, float, str]
"""A phase with its left edge and width, in per cent of the longest bar, and its colour."""


@dataclass(frozen=True)
class Bar:
    outage: FaultOutage
    scenarios: str
    segments: list[Segment]


@dataclass(frozen=True)
class OutageChart:
    """``unmeasured`` names the faults during which no workload ran."""

    bars: list[Bar]
    legend: Mapping[str, str]
    is_measured: bool
    unmeasured: list[str]


def build_outage_chart(doc: Document) -> OutageChart:
    records, outages = doc.manifest.scenarios, doc.manifest.outages
    order = dict.fromkeys([*(record.measured.play for record in records), *outages])
    faults = [(name, fault) for name in order for fault in outages.get(name, ())]
    measured = {record.measured.play for record in records if record.measured.outage is not None}
    longest = max((fault.seconds for _, fault in faults), default=0.0)
    bars = [Bar(one, _list_scenarios(doc, name), list(_divide(one, longest))) for name, one in faults if one.seconds]
    labels = {phase.label for bar in bars for phase in bar.outage.phases}
    return OutageChart(
        bars,
        {group: colour for group, (colour, phases) in GROUPS.items() if labels.intersection(phases)},
        any(name in measured for name, _ in faults),
        list(dict.fromkeys(one.fault for name, one in faults if name not in measured and not one.seconds)),
    )


def _list_scenarios(doc: Document, experiment: str) -> str:
    promises, demonstrations = (
        " ".join(dict.fromkeys(name for record in records if record.measured.play == experiment for name in record.ids))
        for records in (doc.promises, doc.demonstrations)
    )
    return "; ".join(filter(None, (promises, demonstrations and doc.words("demonstrates", ids=demonstrations))))


def _divide(outage: FaultOutage, longest: float) -> Iterator[Segment]:
    left = 0.0
    for phase in outage.phases:
        width = phase.seconds / longest * 100
        yield phase, round(left, 2), round(max(width, 0.15), 2), COLOURS.get(phase.label, "#999999")
        left += width
