"""Draws the timeline of an experiment as one static SVG: a heading, message rates, and a lane for each change."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from itertools import groupby

from pytest_rmqha.base.timeline import Event
from pytest_rmqha.report.charts import heading, lanes, rate_panel, svg
from pytest_rmqha.report.charts.lanes import Lane, LaneGroup
from pytest_rmqha.results.metrics.figures import figures
from pytest_rmqha.results.metrics.latency import latencies
from pytest_rmqha.workload.fault_intervals import began_at, find_fault_intervals
from pytest_rmqha.workload.history import History, TrafficKind

# All sizes are in pixels.
WIDTH = 1000
LEFT_MARGIN = 152
RIGHT_MARGIN = 14
LANE_LABEL_END = LEFT_MARGIN - 10
LANE_LABEL_ROOM = LEFT_MARGIN - 14
UTC_LABEL_END = LEFT_MARGIN - 30
HALF_TICK_LABEL_WIDTH = 24

GAP_BELOW_HEADING = 4
GAP_ABOVE_PANELS = 6
GAP_BETWEEN_PANELS = 14
GAP_BELOW_PANELS = 4
GAP_ABOVE_GROUP = 8

# These count down from the time axis.
TICK_LENGTH = 5
SECONDS_BASELINE = 19
UTC_BASELINE = 35
FOOTER_HEIGHT = 46

MIN_AXIS_SECONDS = 1


@dataclass(frozen=True)
class _ChartLayout:
    """The upper edge of each lane and of the two rate panels, and the lower edge of whatever comes last."""

    lane_tops: list[tuple[Lane, float]]
    confirms_top: float
    deliveries_top: float
    bottom: float


def plot(history: History, events: Sequence[Event], *, title: str, anchor: datetime) -> str:
    """Return the SVG, which is 1000 px wide. An empty history gives an empty chart.

    The axis starts at the last ``scenario.begin``, and ``anchor`` is its time in UTC. Earlier events provide the
    initial states, so pass the timeline from its start.
    """
    events = sorted(events, key=lambda event: event.at)
    axis = _build_axis(history, events)
    totals = figures(history, events)

    lines = [
        heading.format_figures(totals, has_load=bool(history.streams), started=anchor, seconds=axis.end - axis.start),
        heading.format_phases(totals.outages),
        heading.format_refusals(totals.outages),
    ]
    for kind in TrafficKind:
        lines.append(heading.format_latencies(kind, latencies(history, events, kind)))
    shapes, heading_bottom = heading.draw(title, lines, WIDTH)

    top = heading_bottom + GAP_BELOW_HEADING
    layout = _lay_out([*lanes.all_lanes(events, axis), *lanes.phase_lanes(totals.outages, axis)], top)
    shapes += _shade_faults(events, axis, top, layout.bottom)
    shapes += _draw_grid(axis, top, layout.bottom, anchor)
    shapes += rate_panel.RatePanel(history, TrafficKind.PUBLISH, axis, layout.confirms_top).draw()
    shapes += rate_panel.RatePanel(history, TrafficKind.DELIVER, axis, layout.deliveries_top).draw()
    for lane, lane_top in layout.lane_tops:
        baseline = lane_top + lanes.BASELINE
        shapes.append(svg.text(LANE_LABEL_END, baseline, lane.label, room=LANE_LABEL_ROOM, anchor="end"))
        shapes += lane.draw(lane_top)
    return svg.document(title, WIDTH, layout.bottom + FOOTER_HEIGHT, shapes)


def _build_axis(history: History, events: Sequence[Event]) -> svg.Axis:
    """Return an axis from the start of the scenario to the last thing that happened."""
    start = began_at(history, events)
    _, workload_end = history.window
    times = [workload_end, start + MIN_AXIS_SECONDS]
    times += [event.at for event in events]
    times += [gap.end for gap in history.gaps if math.isfinite(gap.end)]
    return svg.Axis(start=start, end=max(times), left=LEFT_MARGIN, right=WIDTH - RIGHT_MARGIN)


def _lay_out(all_lanes: Sequence[Lane], top: float) -> _ChartLayout:
    """Place the lanes of the faults, below them the rate panels, and below those the other lanes."""
    upper_lanes = [lane for lane in all_lanes if lane.group is LaneGroup.FAULTS]
    lower_lanes = [lane for lane in all_lanes if lane.group is not LaneGroup.FAULTS]

    lane_tops = []
    y = top
    for lane in upper_lanes:
        lane_tops.append((lane, y))
        y += lanes.HEIGHT

    confirms_top = y + GAP_ABOVE_PANELS
    deliveries_top = confirms_top + rate_panel.HEIGHT + GAP_BETWEEN_PANELS
    y = deliveries_top + rate_panel.HEIGHT

    if lower_lanes:
        y += GAP_BELOW_PANELS
    for _, group in groupby(lower_lanes, key=lambda lane: lane.group):
        y += GAP_ABOVE_GROUP
        for lane in group:
            lane_tops.append((lane, y))
            y += lanes.HEIGHT
    return _ChartLayout(lane_tops=lane_tops, confirms_top=confirms_top, deliveries_top=deliveries_top, bottom=y)


def _shade_faults(events: Sequence[Event], axis: svg.Axis, top: float, bottom: float) -> Iterator[str]:
    """Shade the background while a fault was in effect, and more lightly while it was healing."""
    height = bottom - top
    for fault in find_fault_intervals(events, axis.start, axis.end):
        injected_x = axis.x(fault.injected)
        healed_x = axis.x(fault.healed)
        fault_width = max(healed_x - injected_x, lanes.MIN_BAR_WIDTH)
        healing_width = axis.x(fault.gone) - healed_x
        yield svg.rect(injected_x, top, fault_width, height, svg.FAULT, opacity=0.16)
        yield svg.rect(healed_x, top, healing_width, height, svg.FAULT, opacity=0.06)


def _draw_grid(axis: svg.Axis, top: float, bottom: float, started: datetime) -> Iterator[str]:
    """Draw a line and a label for each tick, and the time in UTC for every second one."""
    utc_y = bottom + UTC_BASELINE
    yield svg.line(axis.left, bottom, axis.right, bottom, svg.SOFT)
    for index, second in enumerate(axis.ticks()):
        x = axis.x(axis.start + second)
        anchor = "end" if x > axis.right - HALF_TICK_LABEL_WIDTH else "middle"
        yield svg.line(x, top, x, bottom + TICK_LENGTH, svg.RULE)
        yield svg.text(x, bottom + SECONDS_BASELINE, f"{second} s", anchor=anchor)
        if index % 2 == 0:
            utc = started + timedelta(seconds=second)
            yield svg.text(x, utc_y, f"{utc:%H:%M:%S}", anchor=anchor, fill=svg.SOFT, size=svg.SMALL_FONT_SIZE)
    yield svg.text(UTC_LABEL_END, utc_y, "UTC", anchor="end", fill=svg.SOFT, size=svg.SMALL_FONT_SIZE)
