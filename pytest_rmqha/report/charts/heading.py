"""Draws the heading of the timeline chart: its title, the figures of the experiment and the legend."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import datetime

from pytest_rmqha.report.charts import svg
from pytest_rmqha.results.metrics.figures import Figures
from pytest_rmqha.results.metrics.gaps import format_stall
from pytest_rmqha.results.metrics.latency import LATENCY_NAMES, RANKS, LatencyWindow, Percentiles, milliseconds
from pytest_rmqha.results.metrics.phases import (
    OutageMilestones,
    describe_refusal_until_repair,
    describe_wait_until_repair,
    worst,
)
from pytest_rmqha.workload.history import TrafficKind

# All sizes are in pixels.
MARGIN = 14
TITLE_BASELINE = 26
TITLE_BOTTOM = 28.0
TITLE_FONT_SIZE = 18
FIGURES_FONT_SIZE = 13
LINE_HEIGHT = 19
SWATCH_WIDTH = 18
SWATCH_MIDDLE = SWATCH_WIDTH / 2
LEGEND_LABEL_INDENT = 23
LEGEND_LABEL_DROP = 4
LEGEND_SPACING = 18

SEPARATOR = "  ·  "

Swatch = Callable[[float, float], str]
"""Draws a symbol of the legend, given its left edge and its vertical middle."""


def _box(fill: str, stroke: str = "") -> Swatch:
    return lambda x, y: svg.rect(x, y - 7, width=SWATCH_WIDTH, height=13, fill=fill, stroke=stroke)


def _mark(shape: Callable[[float, float, str], str], colour: str) -> Swatch:
    return lambda x, y: shape(x + SWATCH_MIDDLE, y, colour)


def _draw_thin_bar(x: float, y: float) -> str:
    return svg.rect(x, y - 2, width=SWATCH_WIDTH, height=4, fill=svg.GOOD)


def _draw_upright_line(x: float, y: float, colour: str) -> str:
    return svg.line(x, y - 8, x, y + 7, colour, width=2.4)


LEGEND: Mapping[str, Swatch] = {
    "fault in effect": _box(svg.FAULT),
    "healing": _box(svg.HEALING_HATCHING, stroke=svg.FAULT),
    "longest phase": _box(svg.HIGHLIGHT, stroke=svg.INK),
    "outage": _box(svg.GAP_HATCHING),
    "VIP held": _box(svg.PUBLISH),
    "UP": _draw_thin_bar,
    "DOWN": _box(svg.BAD),
    "leader change": _mark(_draw_upright_line, svg.INK),
    "disconnected": _mark(svg.cross, svg.BAD),
    "connected": _mark(svg.dot, svg.GOOD),
    "first confirm": _mark(svg.diamond, svg.PUBLISH),
    "first delivery": _mark(svg.diamond, svg.DELIVER),
}


def draw(title: str, lines: Sequence[Sequence[str]], width: int) -> tuple[list[str], float]:
    """Return the shapes of the heading and their total height. Each line is a list of parts, and may be empty."""
    room = width - 2 * MARGIN
    shapes = [svg.text(MARGIN, TITLE_BASELINE, title, room=room, size=TITLE_FONT_SIZE, bold=True)]
    y = TITLE_BOTTOM
    for line in lines:
        for row in _wrap(line, room):
            y += LINE_HEIGHT
            shapes.append(svg.text(MARGIN, y, row, fill=svg.SOFT, size=FIGURES_FONT_SIZE))

    legend, bottom = _draw_legend(y + LINE_HEIGHT, width)
    return shapes + legend, bottom


def _wrap(parts: Sequence[str], room: float) -> list[str]:
    """Join the parts of a line into rows that fit, so that no number is split."""
    rows: list[str] = []
    for part in parts:
        if rows and svg.width_of(rows[-1] + SEPARATOR + part, FIGURES_FONT_SIZE) <= room:
            rows[-1] += SEPARATOR + part
        else:
            rows.append(part)
    return rows


def _draw_legend(y: float, width: int) -> tuple[list[str], float]:
    """Return the shapes of the legend and its lower edge."""
    shapes = []
    x: float = MARGIN
    for label, draw_swatch in LEGEND.items():
        entry_width = LEGEND_LABEL_INDENT + svg.width_of(label)
        if x > MARGIN and x + entry_width > width - MARGIN:
            x = MARGIN
            y += LINE_HEIGHT
        shapes.append(draw_swatch(x, y))
        shapes.append(svg.text(x + LEGEND_LABEL_INDENT, y + LEGEND_LABEL_DROP, label, fill=svg.SOFT))
        x += entry_width + LEGEND_SPACING
    return shapes, y + LINE_HEIGHT


def format_figures(figures: Figures, *, has_load: bool, started: datetime, seconds: float) -> list[str]:
    """Return the line with the start and length of the experiment, its message counts and its longest stalls."""
    millisecond = started.microsecond // 1000
    parts = [f"0 s = {started:%Y-%m-%d %H:%M:%S}.{millisecond:03d} UTC", f"{seconds:.0f} s"]
    if has_load:
        parts.append(f"{figures.confirmed:,} of {figures.attempted:,} confirmed")
        parts.append(f"{figures.lost:,} lost" if figures.confirmed else "loss not measured")
        if figures.undecided:
            parts.append(f"{figures.undecided:,} not verified ({figures.why_undecided})")
        parts.append(f"{figures.unknown:,} unknown")
        parts.append(f"{figures.duplicated:,} duplicated")
    parts.append(f"longest publishing outage {format_stall(figures.longest_outage)}")
    parts.append(f"longest delivery outage {format_stall(figures.longest_delivery_gap)}")
    return parts


def format_phases(outages: Sequence[OutageMilestones]) -> list[str]:
    """Return the line with the phases of the longest outage, which is empty if no client stalled."""
    outage = worst(outages)
    if outage is None:
        return []
    parts = [str(phase) for phase in outage.phases]
    if outage.waited_until_repair:
        parts.insert(0, describe_wait_until_repair(outage))
    return _add_label(f"longest outage {outage.seconds:.2f} s", parts)


def format_refusals(outages: Sequence[OutageMilestones]) -> list[str]:
    """Return the line about clients that could not connect until a repair, which is empty if there were none."""
    return [describe_refusal_until_repair(outage) for outage in outages if outage.refused_until_repair]


def format_latencies(kind: TrafficKind, windows: Mapping[LatencyWindow, Percentiles]) -> list[str]:
    """Return the line with the percentiles of each window, which is empty if there are none."""
    if not windows:
        return []
    parts = []
    for window, percentiles in windows.items():
        values = " / ".join(milliseconds(seconds) for seconds in percentiles.by_rank.values())
        parts.append(f"{window} {values}")
    ranks = " / ".join(RANKS)
    return _add_label(f"{LATENCY_NAMES[kind]} {ranks} in ms", parts)


def _add_label(label: str, parts: Sequence[str]) -> list[str]:
    """Put the label into the first part, so that no row ends with it."""
    first_part = parts[0] if parts else ""
    return [f"{label}:  {first_part}", *parts[1:]]
