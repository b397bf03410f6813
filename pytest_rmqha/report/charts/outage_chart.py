"""Lays out the chart of a run's outages: one bar for each fault, divided into phases."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.report.html.document import Document
from pytest_rmqha.results.metrics.phases import PhaseKind
from pytest_rmqha.results.model import FaultOutage, Manifest, Phase, ScenarioRecord


class LegendEntry(NamedTuple):
    """A colour from the Okabe-Ito palette, and the phases that are drawn in it."""

    colour: str
    phases: tuple[PhaseKind, ...]


GROUPS: Mapping[str, LegendEntry] = {
    "notice": LegendEntry("#56b4e9", (PhaseKind.BROKERS_NOTICE, PhaseKind.BALANCER_NOTICES, PhaseKind.CLIENT_NOTICES)),
    "move": LegendEntry("#0072b2", (PhaseKind.NEW_LEADER, PhaseKind.VIP_MOVES)),
    "back": LegendEntry("#e69f00", (PhaseKind.PUBLISHER_RECONNECTS, PhaseKind.CONSUMER_RECONNECTS)),
    "served": LegendEntry("#009e73", (PhaseKind.FIRST_CONFIRM, PhaseKind.FIRST_DELIVERY)),
    "fault": LegendEntry("#cc79a7", (PhaseKind.FAULT_LASTS, PhaseKind.HEALING)),
    "restart": LegendEntry("#d55e00", (PhaseKind.BROKERS_DOWN, PhaseKind.BROKERS_START)),
    "missing": LegendEntry("#f0e442", (PhaseKind.MISSING_MESSAGES,)),
    "never": LegendEntry("#333333", (PhaseKind.UNFINISHED,)),
}
"""The entries of the legend. The locales have the wording of each under ``group_KEY``."""

UNKNOWN_PHASE_COLOUR = "#999999"
MIN_WIDTH_PERCENT = 0.15


class BarSegment(NamedTuple):
    """One phase within a bar. ``left`` and ``width`` are in per cent of the longest bar."""

    phase: Phase
    left: float
    width: float
    colour: str


@dataclass(frozen=True)
class Bar:
    """The outage that one fault caused, with the ids of its ``scenarios`` as a caption, and its ``plot`` or ""."""

    outage: FaultOutage
    scenarios: str
    segments: list[BarSegment]
    plot: str


@dataclass(frozen=True)
class OutageChart:
    """The bars of a run, and the colour of each legend entry that they use.

    ``is_measured`` is set if a workload ran during any fault. ``unmeasured`` names the faults during which none ran.
    """

    bars: list[Bar]
    legend: Mapping[str, str]
    is_measured: bool
    unmeasured: list[str]


def build_outage_chart(doc: Document) -> OutageChart:
    outages = list(_list_outages(doc.manifest))
    longest = max((outage.seconds for _, outage in outages), default=0.0)
    under_load = {record.measured.experiment for record in doc.manifest.scenarios if record.measured.outage is not None}

    bars = []
    unmeasured = []
    for experiment, outage in outages:
        if outage.seconds or outage.needed_repair:
            bar = Bar(
                outage=outage,
                scenarios=_format_scenarios(doc, experiment),
                segments=list(_divide_into_phases(outage, longest)) if outage.seconds else [],
                plot=doc.find_plot(experiment),
            )
            bars.append(bar)
        elif experiment not in under_load and outage.fault not in unmeasured:
            unmeasured.append(outage.fault)

    is_measured = any(experiment in under_load for experiment, _ in outages)
    return OutageChart(bars=bars, legend=_build_legend(bars), is_measured=is_measured, unmeasured=unmeasured)


def _list_outages(manifest: Manifest) -> Iterator[tuple[str, FaultOutage]]:
    """Yield each outage with its experiment, in the order of the tests. Experiments without a test come last."""
    with_tests = [record.measured.experiment for record in manifest.scenarios]
    for experiment in dict.fromkeys([*with_tests, *manifest.outages]):
        for outage in manifest.outages.get(experiment, ()):
            yield experiment, outage


def _build_legend(bars: list[Bar]) -> dict[str, str]:
    shown_phases = {phase.label for bar in bars for phase in bar.outage.phases}
    return {group: entry.colour for group, entry in GROUPS.items() if shown_phases.intersection(entry.phases)}


def _format_scenarios(doc: Document, experiment: str) -> str:
    parts = []
    if promises := _format_ids(doc.promises, experiment):
        parts.append(promises)
    if demonstrations := _format_ids(doc.demonstrations, experiment):
        parts.append(doc.words("demonstrates", ids=demonstrations))
    return "; ".join(parts)


def _format_ids(records: list[ScenarioRecord], experiment: str) -> str:
    ids: list[str] = []
    for record in records:
        if record.measured.experiment == experiment:
            ids.extend(record.ids)
    return " ".join(dict.fromkeys(ids))


def _divide_into_phases(outage: FaultOutage, longest: float) -> Iterator[BarSegment]:
    left = 0.0
    for phase in outage.phases or (Phase("", outage.seconds),):
        width = phase.seconds / longest * 100
        yield BarSegment(
            phase=phase,
            left=round(left, 2),
            width=round(max(width, MIN_WIDTH_PERCENT), 2),
            colour=_find_colour(phase),
        )
        left += width


def _find_colour(phase: Phase) -> str:
    for entry in GROUPS.values():
        if phase.label in entry.phases:
            return entry.colour
    return UNKNOWN_PHASE_COLOUR
