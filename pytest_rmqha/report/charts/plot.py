"""Draws the timeline of an experiment as one static SVG: a heading, message rates, and a lane for each change."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta

from pytest_rmqha.report.charts import lanes, svg
from pytest_rmqha.report.charts.lanes import HIGHLIGHT, phase_lanes
from pytest_rmqha.results.metrics.fault_intervals import began_at, find_fault_intervals
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.gaps import BUCKET, is_open, merge_gaps, seconds_or_less, worst_gap
from pytest_rmqha.results.metrics.latency import KINDS, RANKS, Percentiles, latencies, milliseconds
from pytest_rmqha.results.metrics.phases import OutageMilestones, worst
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History

WIDTH, LEFT, RIGHT = 1000, 152, 14
GROUP_GAP, PANEL_GAP = 8, 14
HEADING_LEFT, LINE, DOT = 14, 19, "  ·  "
SWATCHES: tuple[tuple[str, Callable[[float, float], str]], ...] = (
    ("fault in effect", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.FAULT)),
    ("healing", lambda x, y: svg.rect(x, y - 7, 18, 13, "url(#healing)", more=f' stroke="{svg.FAULT}"')),
    ("longest phase", lambda x, y: svg.rect(x, y - 7, 18, 13, HIGHLIGHT, more=f' stroke="{svg.INK}"')),
    ("client stalled", lambda x, y: svg.rect(x, y - 7, 18, 13, "url(#gap)")),
    ("VIP held", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.PUBLISH)),
    ("UP", lambda x, y: svg.rect(x, y - 2, 18, 4, svg.GOOD)),
    ("DOWN", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.BAD)),
    ("leader change", lambda x, y: svg.line(x + 9, y - 8, x + 9, y + 7, svg.INK, width=2.4)),
    ("disconnected", lambda x, y: svg.cross(x + 9, y, svg.BAD)),
    ("connected", lambda x, y: svg.dot(x + 9, y, svg.GOOD)),
    ("first confirm", lambda x, y: svg.diamond(x + 9, y, svg.PUBLISH)),
    ("first delivery", lambda x, y: svg.diamond(x + 9, y, svg.DELIVER)),
)
PANEL_HEIGHT = 112
MAX_BINS = 450
LABELS = {"publish": ("confirms", "no confirm", svg.PUBLISH), "deliver": ("deliveries", "no delivery", svg.DELIVER)}


def _draw_heading(title: str, lines: Sequence[str]) -> tuple[list[str], float]:
    """Return the shapes of the heading and their total height."""
    shapes = [svg.text(HEADING_LEFT, 26, title, room=WIDTH - 2 * HEADING_LEFT, size=18, bold=True)]
    y = 28.0
    for row in (row for line in lines for row in _wrap(line, WIDTH - 2 * HEADING_LEFT)):
        y += LINE
        shapes.append(svg.text(HEADING_LEFT, y, row, fill=svg.SOFT, size=13))
    drawn, y = _draw_legend(y + LINE)
    return [*shapes, *drawn], y + LINE


def _format_figures(f: Figures, has_load: bool, anchor: datetime, length: float) -> str:
    parts = [f"0 s = {anchor:%Y-%m-%d %H:%M:%S}.{anchor.microsecond // 1000:03d} UTC", f"{length:.0f} s"]
    if has_load:
        parts += [
            f"{f.confirmed:,} of {f.attempted:,} confirmed",
            f"{f.lost:,} lost" if f.confirmed else "loss not measured",
        ]
        parts += [f"{f.undecided:,} not verified ({f.why_undecided})"] if f.undecided else []
        parts += [f"{f.unknown:,} unknown", f"{f.duplicated:,} duplicated"]
    for kind, gap in (("publishing", f.longest_outage), ("delivery", f.longest_delivery_gap)):
        parts.append(f"longest {kind} stall {'not measured' if gap is None else seconds_or_less(gap)}")
    return DOT.join(parts)


def _format_phases(outages: Sequence[OutageMilestones]) -> str:
    outage = worst(outages)
    if outage is None:
        return ""
    return f"longest outage {outage.seconds:.2f} s:  {DOT.join(map(str, outage.phases))}"


def _format_latencies(kind: str, found: dict[str, Percentiles]) -> str:
    parts = [
        f"{window} {' / '.join(milliseconds(getattr(row, rank)) for rank in RANKS)}" for window, row in found.items()
    ]
    return f"{KINDS[kind]} {' / '.join(RANKS)} in ms:  {DOT.join(parts)}" if parts else ""


def _wrap(line: str, room: float) -> list[str]:
    """Break a line at its separators, so that no number is split."""
    rows: list[str] = []
    for part in filter(None, line.split(DOT)):
        joined = DOT.join((rows[-1], part)) if rows else part
        if rows and svg.width_of(joined, 13) <= room:
            rows[-1] = joined
        else:
            rows.append(part)
    return rows


def _draw_legend(y: float) -> tuple[list[str], float]:
    shapes: list[str] = []
    x = float(HEADING_LEFT)
    for label, swatch in SWATCHES:
        needed = 23 + svg.width_of(label)
        if x > HEADING_LEFT and x + needed > WIDTH - HEADING_LEFT:
            x, y = float(HEADING_LEFT), y + LINE
        shapes += [swatch(x, y), svg.text(x + 23, y + 4, label, fill=svg.SOFT)]
        x += needed + 18
    return shapes, y


def plot(history: History, events: Sequence[Event], *, title: str, anchor: datetime) -> str:
    """Return the SVG, which is 1000 px wide. An empty history gives an empty chart.

    The axis starts at the last ``scenario.begin``, and ``anchor`` is its time in UTC. Earlier events provide the
    initial states, so pass the timeline from its start.
    """
    ordered = sorted(events, key=lambda event: event.at)
    start = began_at(history, ordered)
    end = max(
        [*(e.at for e in ordered), *(g.end for g in history.gaps if math.isfinite(g.end)), history.window[1], start + 1]
    )
    axis = svg.Axis(start, end, LEFT, WIDTH - RIGHT)
    numbers = figures(history, ordered)
    lines = [
        _format_figures(numbers, bool(history.streams), anchor, end - start),
        _format_phases(numbers.outages),
        *(_format_latencies(kind, latencies(history, ordered, kind)) for kind in KINDS),
    ]
    head, head_bottom = _draw_heading(title, lines)
    top = head_bottom + 4
    found = lanes.all_lanes(ordered, axis)
    found[sum(lane.group == "faults" for lane in found) : 0] = phase_lanes(numbers.outages, axis)
    rows, panels = _place_lanes(found, top)
    bottom = max([at for at, _ in rows] + [panels + 2 * PANEL_HEIGHT + PANEL_GAP - lanes.HEIGHT]) + lanes.HEIGHT
    body = [*_shade_faults(ordered, axis, top, bottom), *_draw_grid(axis, top, bottom, anchor)]
    body += _draw_panel(history, "publish", axis, panels)
    body += _draw_panel(history, "deliver", axis, panels + PANEL_HEIGHT + PANEL_GAP)
    for at, lane in rows:
        body.append(svg.text(LEFT - 10, at + 15, lane.label, room=LEFT - 14, anchor="end"))
        body += lane.draw(at)
    height = bottom + 46
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height:.0f}" width="{WIDTH}" height="{height:.0f}" '
        f'role="img" font-family="Helvetica, Arial, DejaVu Sans, sans-serif" font-size="12">{svg.tooltip(title)}'
        f'{svg.PATTERNS}<rect width="100%" height="100%" fill="white"/>' + "".join([*head, *body]) + "</svg>"
    )


def _place_lanes(found: Sequence[lanes.Lane], start: float) -> tuple[list[tuple[float, lanes.Lane]], float]:
    """Return each lane with its top edge, and the top edge of the rate panels. Only fault lanes are above the panels."""
    above = [lane for lane in found if lane.group == "faults"]
    rows = [(start + place * lanes.HEIGHT, lane) for place, lane in enumerate(above)]
    panels = start + len(above) * lanes.HEIGHT + 6.0
    top, group = panels + 2 * PANEL_HEIGHT + PANEL_GAP + 4, ""
    for lane in found:
        if lane.group == "faults":
            continue
        top += GROUP_GAP if lane.group != group else 0
        rows.append((top, lane))
        top, group = top + lanes.HEIGHT, lane.group
    return rows, panels


def _shade_faults(events: Sequence[Event], axis: svg.Axis, top: float, bottom: float) -> list[str]:
    shapes = []
    for fault in find_fault_intervals(events, axis.start, axis.end):
        a, b, c = axis.x(fault.injected), axis.x(fault.healed), axis.x(fault.gone)
        shapes.append(svg.rect(a, top, max(b - a, 2), bottom - top, svg.FAULT, opacity=0.16))
        shapes.append(svg.rect(b, top, c - b, bottom - top, svg.FAULT, opacity=0.06))
    return shapes


def _draw_grid(axis: svg.Axis, top: float, bottom: float, anchor: datetime) -> list[str]:
    """Draw a line and a label for each tick, and the time in UTC for every second one."""
    shapes = [svg.line(axis.left, bottom, axis.right, bottom, svg.SOFT)]
    for place, second in enumerate(axis.ticks()):
        x = axis.x(axis.start + second)
        edge = "end" if x > axis.right - 24 else "middle"
        shapes.append(svg.line(x, top, x, bottom + 5, svg.RULE))
        shapes.append(svg.text(x, bottom + 19, f"{second} s", anchor=edge, size=12))
        if place % 2 == 0:
            utc = f"{anchor + timedelta(seconds=second):%H:%M:%S}"
            shapes.append(svg.text(x, bottom + 35, utc, anchor=edge, fill=svg.SOFT, size=11))
    shapes.append(svg.text(axis.left - 30, bottom + 35, "UTC", anchor="end", fill=svg.SOFT, size=11))
    return shapes


def _draw_panel(history: History, kind: str, axis: svg.Axis, top: float) -> list[str]:
    """Draw the confirms or the deliveries per second, with the gaps hatched."""
    noun, gap_label, colour = LABELS[kind]
    bottom = top + PANEL_HEIGHT
    bins = rates(history, kind, axis)
    highest, peak = scale([rate for _, _, rate in bins])

    def y(rate: float) -> float:
        return bottom - min(rate / highest, 1) * (PANEL_HEIGHT - 14)

    shapes = [
        svg.text(axis.left - 10, top + 48, f"{noun} / s", anchor="end", bold=True, fill=colour),
        svg.text(axis.left - 10, top + 64, "of all clients", anchor="end", fill=svg.SOFT, size=11),
    ]
    for share in (0.0, 0.5, 1.0):
        shapes.append(svg.line(axis.left, y(share * highest), axis.right, y(share * highest), svg.RULE))
    shapes += [
        svg.rect(
            axis.x(a),
            top,
            max(axis.x(b) - axis.x(a), 1.5),
            PANEL_HEIGHT,
            "url(#gap)",
            title=f"{gap_label} for {b - a:.2f} s",
        )
        for a, b in merge_gaps(history, kind)
    ]
    if bins:
        steps = " ".join(f"L{axis.x(a):.1f} {y(rate):.1f}H{axis.x(b):.1f}" for a, b, rate in bins)
        edges = f"M{axis.x(bins[0][0]):.1f} {bottom:.1f}{steps}V{bottom:.1f}"
        shapes.append(f'<path d="{edges}z" fill="{colour}" fill-opacity="0.22"/>')
        shapes.append(f'<path d="{edges}" fill="none" stroke="{colour}" stroke-width="1.4"/>')
    else:
        shapes.append(
            svg.text((axis.left + axis.right) / 2, top + PANEL_HEIGHT / 2, f"no {noun}", anchor="middle", fill=svg.SOFT)
        )
    shapes.append(svg.line(axis.left, bottom, axis.right, bottom, svg.SOFT))
    for share in (0.5, 1.0) if bins else ():
        rate = share * highest
        shapes.append(svg.text(axis.left + 4, y(rate) + 4, f"{rate:,.0f}", fill=svg.SOFT, size=11, halo=True))
    if peak > highest:
        label = f"clipped, peak {peak:,.0f}"
        shapes.append(svg.text(axis.left - 10, top + 80, label, anchor="end", fill=svg.SOFT, size=11))
    return shapes + _mark_longest_gap(history, kind, gap_label, axis, top)


def _mark_longest_gap(history: History, kind: str, gap_label: str, axis: svg.Axis, top: float) -> list[str]:
    gap = worst_gap(history, kind)
    if gap is None:
        return []
    ongoing = " or more" if is_open(history, gap) else ""
    label = f"{gap_label} for {gap.seconds:.1f} s{ongoing} ({gap.role})"
    a, b, y = axis.x(gap.start), axis.x(gap.end), top + 30
    half = svg.width_of(label) / 2
    middle = min(max((a + b) / 2, axis.left + half + 40), axis.right - half - 4)
    return [
        svg.line(a, y, b, y, svg.INK, width=1.6),
        svg.line(a, y - 5, a, y + 5, svg.INK, width=1.6),
        svg.line(b, y - 5, b, y + 5, svg.INK, width=1.6),
        svg.text(middle, y - 8, label, anchor="middle", bold=True, halo=True),
    ]


def rates(history: History, kind: str, axis: svg.Axis) -> list[tuple[float, float, float]]:
    """Return (start, end, messages per second) for equal bins that cover the workload."""
    counts = Counter[int]()
    for at, count in history.rates.get(kind, ()):
        counts[round(at / BUCKET)] += count
    if not counts:
        return []
    wide = max(1, math.ceil((axis.end - axis.start) / BUCKET / MAX_BINS))
    first = min([math.floor(history.window[0] / BUCKET), min(counts)])
    last = max([math.floor(history.window[1] / BUCKET), max(counts)])
    return [
        (low * BUCKET, (low + wide) * BUCKET, sum(counts[low + n] for n in range(wide)) / (wide * BUCKET))
        for low in range(first, last + 1, wide)
    ]


def scale(values: Sequence[float]) -> tuple[float, float]:
    """Return the top of the axis and the peak. A peak above three times the usual rate is clipped."""
    moving = sorted(value for value in values if value)
    if not moving:
        return 1.0, 0.0
    peak, usual = moving[-1], moving[int(len(moving) * 0.9)]
    return _round_up(usual * 1.5 if peak > 3 * usual else peak), peak


def _round_up(value: float) -> float:
    power = 10.0 ** math.floor(math.log10(value))
    return next(step * power for step in (1, 1.5, 2, 3, 4, 5, 6, 8, 10) if step * power >= value * 0.999)
