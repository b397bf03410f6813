"""Draws a panel of the timeline chart: the confirms or the deliveries per second, with the gaps hatched."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.report.charts import svg
from pytest_rmqha.results.metrics.gaps import BUCKET, is_open, merge_gaps, worst_gap
from pytest_rmqha.workload.history import History, TrafficKind

# All sizes are in pixels. Vertical positions count from the top of the panel.
HEIGHT = 112
HEADROOM = 14
CAPTION_MARGIN = 10
CAPTION_Y = 48
CAPTION_LINE_HEIGHT = 16
LABEL_OFFSET = 4
SCALE_LABEL_WIDTH = 40
MIN_GAP_WIDTH = 1.5
BRACKET_Y = 30
BRACKET_TICK = 5
BRACKET_STROKE = 1.6
BRACKET_LABEL_RISE = 8

MAX_BINS = 450
USUAL_QUANTILE = 0.9
CLIP_ABOVE = 3
CLIP_TO = 1.5
"""A peak above ``CLIP_ABOVE`` times the usual rate is clipped to this many times that rate."""
ROUND_STEPS = (1, 1.5, 2, 3, 4, 5, 6, 8, 10)
ROUNDING_TOLERANCE = 0.999


class RateBin(NamedTuple):
    """The messages per second between two times."""

    start: float
    end: float
    rate: float


class _PanelStyle(NamedTuple):
    noun: str
    gap_label: str
    colour: str


STYLES = {
    TrafficKind.PUBLISH: _PanelStyle("confirms", "no confirm", svg.PUBLISH),
    TrafficKind.DELIVER: _PanelStyle("deliveries", "no delivery", svg.DELIVER),
}


class RatePanel:
    """The panel for one kind of traffic, with its upper edge at ``top``."""

    def __init__(self, history: History, kind: TrafficKind, axis: svg.Axis, top: float) -> None:
        self._history = history
        self._kind = kind
        self._style = STYLES[kind]
        self._axis = axis
        self._top = top
        self._bottom = top + HEIGHT
        self._bins = compute_rates(history, kind, axis)
        self._axis_maximum, self._peak = choose_scale([rate_bin.rate for rate_bin in self._bins])

    def draw(self) -> Iterator[str]:
        """Yield the shapes, from the back to the front."""
        axis = self._axis
        yield self._draw_title()
        yield self._draw_caption(1, "of all clients")
        for rate in (0, self._axis_maximum / 2, self._axis_maximum):
            yield svg.line(axis.left, self._y(rate), axis.right, self._y(rate), svg.RULE)

        yield from self._draw_gaps()
        yield from self._draw_curve()
        yield svg.line(axis.left, self._bottom, axis.right, self._bottom, svg.SOFT)

        if self._bins:
            yield self._draw_scale_label(self._axis_maximum / 2)
            yield self._draw_scale_label(self._axis_maximum)
        if self._peak > self._axis_maximum:
            yield self._draw_caption(2, f"clipped, peak {self._peak:,.0f}")
        yield from self._mark_longest_gap()

    def _y(self, rate: float) -> float:
        return self._bottom - min(rate / self._axis_maximum, 1) * (HEIGHT - HEADROOM)

    def _draw_title(self) -> str:
        x = self._axis.left - CAPTION_MARGIN
        y = self._top + CAPTION_Y
        return svg.text(x, y, f"{self._style.noun} / s", anchor="end", bold=True, fill=self._style.colour)

    def _draw_caption(self, lines_below_title: int, text: str) -> str:
        x = self._axis.left - CAPTION_MARGIN
        y = self._top + CAPTION_Y + lines_below_title * CAPTION_LINE_HEIGHT
        return svg.text(x, y, text, anchor="end", fill=svg.SOFT, size=svg.SMALL_FONT_SIZE)

    def _draw_scale_label(self, rate: float) -> str:
        x = self._axis.left + LABEL_OFFSET
        y = self._y(rate) + LABEL_OFFSET
        return svg.text(x, y, f"{rate:,.0f}", fill=svg.SOFT, size=svg.SMALL_FONT_SIZE, halo=True)

    def _draw_gaps(self) -> Iterator[str]:
        for start, end in merge_gaps(self._history, self._kind):
            left = self._axis.x(start)
            width = max(self._axis.x(end) - left, MIN_GAP_WIDTH)
            tooltip = f"{self._style.gap_label} for {end - start:.2f} s"
            yield svg.rect(left, self._top, width, HEIGHT, svg.GAP_HATCHING, title=tooltip)

    def _draw_curve(self) -> Iterator[str]:
        axis = self._axis
        if not self._bins:
            middle = (axis.left + axis.right) / 2
            yield svg.text(middle, self._top + HEIGHT / 2, f"no {self._style.noun}", anchor="middle", fill=svg.SOFT)
            return

        # The path starts on the baseline, has a horizontal step for each bin, and returns to the baseline.
        origin = f"M{axis.x(self._bins[0].start):.1f} {self._bottom:.1f}"
        steps = " ".join(
            f"L{axis.x(start):.1f} {self._y(rate):.1f}H{axis.x(end):.1f}" for start, end, rate in self._bins
        )
        path = f"{origin}{steps}V{self._bottom:.1f}"
        yield f'<path d="{path}z" fill="{self._style.colour}" fill-opacity="0.22"/>'
        yield f'<path d="{path}" fill="none" stroke="{self._style.colour}" stroke-width="1.4"/>'

    def _mark_longest_gap(self) -> Iterator[str]:
        """Draw a bracket across the longest gap, with a label that stays inside the panel."""
        gap = worst_gap(self._history, self._kind)
        if gap is None:
            return

        left = self._axis.x(gap.start)
        right = self._axis.x(gap.end)
        y = self._top + BRACKET_Y
        yield svg.line(left, y, right, y, svg.INK, width=BRACKET_STROKE)
        for x in (left, right):
            yield svg.line(x, y - BRACKET_TICK, x, y + BRACKET_TICK, svg.INK, width=BRACKET_STROKE)

        or_more = " or more" if is_open(self._history, gap) else ""
        label = f"{self._style.gap_label} for {gap.seconds:.1f} s{or_more} ({gap.role})"
        half_width = svg.width_of(label) / 2
        middle = max((left + right) / 2, self._axis.left + half_width + SCALE_LABEL_WIDTH)
        middle = min(middle, self._axis.right - half_width - LABEL_OFFSET)
        yield svg.text(middle, y - BRACKET_LABEL_RISE, label, anchor="middle", bold=True, halo=True)


def compute_rates(history: History, kind: str, axis: svg.Axis) -> list[RateBin]:
    """Return bins of equal length that cover the workload."""
    counts: Counter[int] = Counter()
    for at, count in history.rates.get(kind, ()):
        counts[round(at / BUCKET)] += count
    if not counts:
        return []

    workload_start, workload_end = history.window
    first_bucket = min(math.floor(workload_start / BUCKET), *counts)
    last_bucket = max(math.floor(workload_end / BUCKET), *counts)
    buckets_per_bin = max(1, math.ceil((axis.end - axis.start) / BUCKET / MAX_BINS))

    bins = []
    for start in range(first_bucket, last_bucket + 1, buckets_per_bin):
        end = start + buckets_per_bin
        messages = sum(counts[bucket] for bucket in range(start, end))
        bins.append(RateBin(start * BUCKET, end * BUCKET, rate=messages / (buckets_per_bin * BUCKET)))
    return bins


def choose_scale(values: Sequence[float]) -> tuple[float, float]:
    """Return the top of the vertical axis, and the peak. A peak far above the usual rate is clipped."""
    non_zero = sorted(value for value in values if value)
    if not non_zero:
        return 1.0, 0.0
    peak = non_zero[-1]
    usual = non_zero[int(len(non_zero) * USUAL_QUANTILE)]
    highest = usual * CLIP_TO if peak > CLIP_ABOVE * usual else peak
    return _round_up(highest), peak


def _round_up(value: float) -> float:
    power_of_ten = 10.0 ** math.floor(math.log10(value))
    round_values = [step * power_of_ten for step in ROUND_STEPS]
    return min(candidate for candidate in round_values if candidate >= value * ROUNDING_TOLERANCE)
