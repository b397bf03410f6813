"""What stands above the lanes of the plot: title, numbers, latencies and the legend, as many lines as they need.

The timeline of a scenario as one static SVG: rates with their gaps, faults shaded, and a lane for all that changed.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from html import escape

from pytest_rmqha.report.charts import lanes, rates, svg
from pytest_rmqha.report.charts.lanes import LOUD, phase_lanes
from pytest_rmqha.results.metrics.fault_intervals import began_at, fault_spells
from pytest_rmqha.results.metrics.figures import Figures, figures
from pytest_rmqha.results.metrics.gaps import seconds_or_less
from pytest_rmqha.results.metrics.latency import KINDS, RANKS, Percentiles, latencies, milliseconds
from pytest_rmqha.results.metrics.phases import Outage, worst
from pytest_rmqha.timeline import Event
from pytest_rmqha.workload.history import History

HEADING_LEFT, LINE, DOT = 14, 19, "  ·  "
SWATCHES: tuple[tuple[str, Callable[[float, float], str]], ...] = (
    ("fault in effect", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.FAULT)),
    ("healed, not yet gone", lambda x, y: svg.rect(x, y - 7, 18, 13, "url(#healing)", more=f' stroke="{svg.FAULT}"')),
    ("longest phase", lambda x, y: svg.rect(x, y - 7, 18, 13, LOUD, more=f' stroke="{svg.INK}"')),
    ("a client stands still", lambda x, y: svg.rect(x, y - 7, 18, 13, "url(#gap)")),
    ("VIP held", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.PUBLISH)),
    ("UP", lambda x, y: svg.rect(x, y - 2, 18, 4, svg.GOOD)),
    ("DOWN", lambda x, y: svg.rect(x, y - 7, 18, 13, svg.BAD)),
    ("leader change", lambda x, y: svg.line(x + 9, y - 8, x + 9, y + 7, svg.INK, width=2.4)),
    ("client cut off", lambda x, y: svg.cross(x + 9, y, svg.BAD)),
    ("connected", lambda x, y: svg.dot(x + 9, y, svg.GOOD)),
    ("first confirm", lambda x, y: svg.diamond(x + 9, y, svg.PUBLISH)),
    ("first delivery", lambda x, y: svg.diamond(x + 9, y, svg.DELIVER)),
)


def heading(title: str, lines: Sequence[str], width: float) -> tuple[list[str], float]:
    """Its shapes and how high they are together."""
    shapes = [svg.text(HEADING_LEFT, 26, svg.shortened(title, width - 2 * HEADING_LEFT, 18), size=18, bold=True)]
    y = 28.0
    for row in (row for line in lines for row in _wrapped(line, width - 2 * HEADING_LEFT)):
        y += LINE
        shapes.append(svg.text(HEADING_LEFT, y, row, fill=svg.SOFT, size=13))
    drawn, y = _legend(y + LINE, width)
    return [*shapes, *drawn], y + LINE


def facts(f: Figures, has_load: bool, anchor: datetime, length: float) -> str:
    """When it was, what became of the messages, how long clients stood still."""
    told = [f"0 s = {anchor:%Y-%m-%d %H:%M:%S}.{anchor.microsecond // 1000:03d} UTC", f"{length:.0f} s"]
    if has_load:
        told += [f"{f.confirmed:,} of {f.attempted:,} confirmed", f"{f.lost:,} lost"]
        told += [f"{f.undecided:,} undecided, {f.why_undecided}"] if f.undecided else []
        told += [f"{f.unknown:,} unknown", f"{f.duplicated:,} duplicated"]
    if f.longest_outage is not None and f.longest_delivery_gap is not None:
        told.append(f"worst publish gap {seconds_or_less(f.longest_outage)}")
        told.append(f"worst delivery gap {seconds_or_less(f.longest_delivery_gap)}")
    return DOT.join(told)


def phases_line(outages: Sequence[Outage]) -> str:
    """The worst outage, phase after phase; "" if no client stood still."""
    outage = worst(outages)
    if outage is None:
        return ""
    return f"worst outage {outage.seconds:.2f} s:  {DOT.join(map(str, outage.phases))}"


def latency_line(kind: str, found: dict[str, Percentiles]) -> str:
    """``confirm p50/p90/p99/max in ms: before 3.1/… · during …``; "" without any."""
    told = [
        f"{window} {' / '.join(milliseconds(getattr(row, rank)) for rank in RANKS)}" for window, row in found.items()
    ]
    return f"{KINDS[kind]} {' / '.join(RANKS)} in ms:  {DOT.join(told)}" if told else ""


def _wrapped(line: str, room: float) -> list[str]:
    """At its dots, so that no number is cut."""
    rows: list[str] = []
    for part in filter(None, line.split(DOT)):
        joined = DOT.join((rows[-1], part)) if rows else part
        if rows and svg.width_of(joined, 13) <= room:
            rows[-1] = joined
        else:
            rows.append(part)
    return rows


def _legend(y: float, width: float) -> tuple[list[str], float]:
    shapes: list[str] = []
    x = float(HEADING_LEFT)
    for words, swatch in SWATCHES:
        needed = 23 + svg.width_of(words)
        if x > HEADING_LEFT and x + needed > width - HEADING_LEFT:
            x, y = float(HEADING_LEFT), y + LINE
        shapes += [swatch(x, y), svg.text(x + 23, y + 4, words, fill=svg.SOFT)]
        x += needed + 18
    return shapes, y


WIDTH, LEFT, RIGHT = 1000, 152, 14
GROUP_GAP, PANEL_GAP = 8, 14


def plot(history: History, events: Sequence[Event], *, title: str, anchor: datetime) -> str:
    """SVG text, 1000 px wide, made to be read without zooming.

    0 s is the last ``scenario.begin`` among the events (else whatever came first) and ``anchor`` is its UTC time.
    Events before it only tell the states at the start, so pass the whole timeline up to the scenario's end. Empty
    history and no events give an empty plot, not an error.
    """
    ordered = sorted(events, key=lambda event: event.at)
    start = began_at(history, ordered)
    end = max(
        [*(e.at for e in ordered), *(g.end for g in history.gaps if math.isfinite(g.end)), history.window[1], start + 1]
    )
    axis = svg.Axis(start, end, LEFT, WIDTH - RIGHT)
    numbers = figures(history, ordered)
    lines = [
        facts(numbers, bool(history.streams), anchor, end - start),
        phases_line(numbers.outages),
        *(latency_line(kind, latencies(history, ordered, kind)) for kind in KINDS),
    ]
    head, head_bottom = heading(title, lines, WIDTH)
    top = head_bottom + 4
    found = lanes.all_lanes(ordered, axis)
    found[sum(lane.group == "faults" for lane in found) : 0] = phase_lanes(numbers.outages, axis)
    rows, panels = _placed(found, top)
    bottom = max([at for at, _ in rows] + [panels + 2 * rates.HEIGHT + PANEL_GAP - lanes.HEIGHT]) + lanes.HEIGHT
    body = [*_shades(ordered, axis, top, bottom), *_grid(axis, top, bottom, anchor)]
    body += rates.panel(history, "publish", axis, panels)
    body += rates.panel(history, "deliver", axis, panels + rates.HEIGHT + PANEL_GAP)
    for at, lane in rows:
        body.append(svg.text(LEFT - 10, at + 15, svg.shortened(lane.label, LEFT - 14), anchor="end"))
        body += lane.draw(at)
    height = bottom + 46
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height:.0f}" width="{WIDTH}" height="{height:.0f}" '
        f'role="img" font-family="Helvetica, Arial, DejaVu Sans, sans-serif" font-size="12"><title>{escape(title)}</title>'
        f'{svg.PATTERNS}<rect width="100%" height="100%" fill="white"/>' + "".join([*head, *body]) + "</svg>"
    )


def _placed(found: Sequence[lanes.Lane], start: float) -> tuple[list[tuple[float, lanes.Lane]], float]:
    """Faults and their phases above the panels, the other groups below, with a little air between groups; and the panels' top."""
    above = [lane for lane in found if lane.group == "faults"]
    rows = [(start + place * lanes.HEIGHT, lane) for place, lane in enumerate(above)]
    panels = start + len(above) * lanes.HEIGHT + 6.0
    top, group = panels + 2 * rates.HEIGHT + PANEL_GAP + 4, ""
    for lane in found:
        if lane.group == "faults":
            continue
        top += GROUP_GAP if lane.group != group else 0
        rows.append((top, lane))
        top, group = top + lanes.HEIGHT, lane.group
    return rows, panels


def _shades(events: Sequence[Event], axis: svg.Axis, top: float, bottom: float) -> list[str]:
    shapes = []
    for spell in fault_spells(events, axis.start, axis.end):
        a, b, c = axis.x(spell.injected), axis.x(spell.healed), axis.x(spell.gone)
        shapes.append(svg.rect(a, top, max(b - a, 2), bottom - top, svg.FAULT, opacity=0.16))
        shapes.append(svg.rect(b, top, c - b, bottom - top, svg.FAULT, opacity=0.06))
    return shapes


def _grid(axis: svg.Axis, top: float, bottom: float, anchor: datetime) -> list[str]:
    """A line and a label a tick; the UTC time stands under every second one."""
    shapes = [svg.line(axis.left, bottom, axis.right, bottom, svg.SOFT)]
    for place, second in enumerate(axis.ticks()):
        x = axis.x(axis.start + second)
        edge = "end" if x > axis.right - 24 else "middle"
        shapes.append(svg.line(x, top, x, bottom + 5, svg.RULE))
        shapes.append(svg.text(x, bottom + 19, f"{second} s", anchor=edge, size=12))
        if place % 2 == 0:
            shapes.append(
                svg.text(
                    x,
                    bottom + 35,
                    f"{anchor + timedelta(seconds=second):%H:%M:%S}",
                    anchor=edge,
                    fill=svg.SOFT,
                    size=11,
                )
            )
    shapes.append(svg.text(axis.left - 30, bottom + 35, "UTC", anchor="end", fill=svg.SOFT, size=11))
    return shapes
