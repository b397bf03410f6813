"""Provides the SVG shapes, time axis and colours (the colour-blind safe Okabe-Ito palette) of the timeline chart.

The chart is static, because Allure removes scripts from attachments. No meaning depends on colour alone.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass
from html import escape

from pytest_rmqha.masking.words import sanitise

PUBLISH, DELIVER, GOOD, BAD, FAULT = "#0072b2", "#b06a00", "#009e73", "#d55e00", "#cc79a7"
INK, SOFT, RULE, BAND = "#1f2933", "#52606d", "#e4e7eb", "#cbd2d9"
NARROW, WIDE = "ijltfI.,:;'|()[]/ ", "mwMW@%—"
NICE_STEPS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1200, 1800, 3600)

PATTERNS = (
    '<defs><pattern id="gap" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">'
    f'<rect width="7" height="7" fill="{BAD}" fill-opacity="0.10"/>'
    f'<line x1="0" y1="0" x2="0" y2="7" stroke="{BAD}" stroke-opacity="0.55" stroke-width="2"/></pattern>'
    '<pattern id="healing" width="6" height="6" patternUnits="userSpaceOnUse" patternTransform="rotate(-45)">'
    f'<line x1="0" y1="0" x2="0" y2="6" stroke="{FAULT}" stroke-width="2"/></pattern></defs>'
)


@dataclass(frozen=True)
class Axis:
    """Maps the monotonic times ``start`` to ``end`` onto the pixels ``left`` to ``right``."""

    start: float
    end: float
    left: float
    right: float

    def x(self, at: float) -> float:
        """Return the position of a time, clamped to the axis."""
        inside = min(max(at, self.start), self.end)
        return self.left + (inside - self.start) / (self.end - self.start) * (self.right - self.left)

    def ticks(self, most: int = 14) -> Iterator[int]:
        """Yield the seconds since the start that get a label."""
        length = self.end - self.start
        step = next((s for s in NICE_STEPS if length / s <= most), int(length // most) + 1)
        yield from range(0, int(length) + 1, step)


def tooltip(title: str) -> str:
    return f"<title>{escape(sanitise(title))}</title>" if title else ""


def text(
    x: float,
    y: float,
    label: str,
    *,
    anchor: str = "start",
    fill: str = INK,
    size: float = 12,
    bold: bool = False,
    halo: bool = False,
    room: float = math.inf,
) -> str:
    """Return a label. If it is wider than ``room``, it is shorten and has the full text as its tooltip."""
    shown = shorten(sanitise(label), room, size)
    weight = ' font-weight="600"' if bold else ""
    outline = ' stroke="white" stroke-width="4" stroke-linejoin="round" paint-order="stroke"' if halo else ""
    return (
        f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{fill}" font-size="{size:g}"{weight}{outline}>'
        f"{escape(shown)}{tooltip('' if shown == label else label)}</text>"
    )


def rect(
    x: float, y: float, width: float, height: float, fill: str, *, opacity: float = 1, title: str = "", more: str = ""
) -> str:
    alpha = f' fill-opacity="{opacity:g}"' if opacity != 1 else ""
    shape = (
        f'<rect x="{x:.1f}" y="{y:.1f}" width="{max(width, 0):.1f}" height="{height:.1f}" fill="{fill}"{alpha}{more}'
    )
    return f"{shape}>{tooltip(title)}</rect>" if title else f"{shape}/>"


def line(x1: float, y1: float, x2: float, y2: float, stroke: str, *, width: float = 1, dash: str = "") -> str:
    dashed = f' stroke-dasharray="{dash}"' if dash else ""
    return f'<line x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" stroke="{stroke}" stroke-width="{width:g}"{dashed}/>'


def cross(x: float, y: float, stroke: str, title: str = "") -> str:
    return f'<path d="M{x - 4:.1f} {y - 4:.1f}l8 8m0 -8l-8 8" stroke="{stroke}" stroke-width="2.4" fill="none">{tooltip(title)}</path>'


def diamond(x: float, y: float, fill: str, title: str = "") -> str:
    return f'<path d="M{x:.1f} {y - 6:.1f}l5 6l-5 6l-5 -6z" fill="{fill}" stroke="white">{tooltip(title)}</path>'


def dot(x: float, y: float, fill: str, title: str = "") -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4.5" fill="{fill}" stroke="white">{tooltip(title)}</circle>'


def width_of(label: str, size: float = 12) -> float:
    """Estimate the width of a text in a sans-serif font."""
    return sum(0.3 if c in NARROW else 0.86 if c in WIDE else 0.68 if c.isupper() else 0.56 for c in label) * size


def shorten(label: str, room: float, size: float = 12) -> str:
    """Return what fits into ``room`` pixels, ending in "…", or "" if fewer than three letters fit."""
    if width_of(label, size) <= room:
        return label
    most = next((n for n in range(len(label), 0, -1) if width_of(label[:n] + "…", size) <= room), 0)
    return label[:most] + "…" if most >= 3 else ""
