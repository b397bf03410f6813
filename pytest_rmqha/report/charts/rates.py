"""Draws the two rate panels of the timeline chart: confirms and deliveries per second, with the gaps hatched."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Sequence

from pytest_rmqha.report.charts import svg
from pytest_rmqha.results.metrics.gaps import BUCKET, merge_gaps, worst_gap
from pytest_rmqha.workload.history import History

HEIGHT = 112
MAX_BINS = 450
LABELS = {"publish": ("confirms", "no confirm", svg.PUBLISH), "deliver": ("deliveries", "no delivery", svg.DELIVER)}


def panel(history: History, kind: str, axis: svg.Axis, top: float) -> list[str]:
    noun, gap_label, colour = LABELS[kind]
    bottom = top + HEIGHT
    bins = rates(history, kind, axis)
    highest, peak = scale([rate for _, _, rate in bins])

    def y(rate: float) -> float:
        return bottom - min(rate / highest, 1) * (HEIGHT - 14)

    shapes = [
        svg.text(axis.left - 10, top + 48, f"{noun} / s", anchor="end", bold=True, fill=colour),
        svg.text(axis.left - 10, top + 64, "of all clients", anchor="end", fill=svg.SOFT, size=11),
    ]
    for share in (0.0, 0.5, 1.0):
        shapes.append(svg.line(axis.left, y(share * highest), axis.right, y(share * highest), svg.RULE))
    shapes += [
        svg.rect(
            axis.x(a), top, max(axis.x(b) - axis.x(a), 1.5), HEIGHT, "url(#gap)", title=f"{gap_label} for {b - a:.2f} s"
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
            svg.text((axis.left + axis.right) / 2, top + HEIGHT / 2, f"no {noun}", anchor="middle", fill=svg.SOFT)
        )
    shapes.append(svg.line(axis.left, bottom, axis.right, bottom, svg.SOFT))
    if bins:
        shapes += [
            svg.text(
                axis.left + 4, y(share * highest) + 4, f"{share * highest:,.0f}", fill=svg.SOFT, size=11, halo=True
            )
            for share in (0.5, 1.0)
        ]
    if peak > highest:
        label = f"clipped, peak {peak:,.0f}"
        shapes.append(svg.text(axis.left - 10, top + 80, label, anchor="end", fill=svg.SOFT, size=11))
    return shapes + _mark_longest_gap(history, kind, gap_label, axis, top)


def _mark_longest_gap(history: History, kind: str, gap_label: str, axis: svg.Axis, top: float) -> list[str]:
    gap = worst_gap(history, kind)
    if gap is None:
        return []
    ongoing = " or more" if gap.end >= history.window[1] else ""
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
