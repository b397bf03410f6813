"""Provides the SVG shapes, time axis and colours (the colour-blind safe Okabe-Ito palette) of the timeline chart.

The chart is static, because Allure removes scripts from attachments. No meaning depends on colour alone.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass
from html import escape

from pytest_rmqha.base.masking.words import sanitise

PUBLISH = "#0072b2"
DELIVER = "#b06a00"
GOOD = "#009e73"
BAD = "#d55e00"
FAULT = "#cc79a7"
HIGHLIGHT = "#f0e442"
INK = "#1f2933"  # text
SOFT = "#52606d"  # secondary text
RULE = "#e4e7eb"  # grid lines
BAND = "#cbd2d9"  # neutral bars

FONT_SIZE = 12
SMALL_FONT_SIZE = 11
NARROW_CHARACTERS = "ijltfI.,:;'|()[]/ "
WIDE_CHARACTERS = "mwMW@%—"
MIN_LETTERS = 3
TICK_STEPS = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1200, 1800, 3600)
"""The seconds between the ticks of an axis."""

# The fills that PATTERNS defines.
GAP_HATCHING = "url(#gap)"
HEALING_HATCHING = "url(#healing)"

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

    def ticks(self, most: int = 14) -> range:
        """Return the seconds since the start that get a label."""
        length = self.end - self.start
        round_steps = [step for step in TICK_STEPS if length / step <= most]
        step = min(round_steps, default=int(length // most) + 1)
        return range(0, int(length) + 1, step)


def document(title: str, width: int, height: float, shapes: Iterable[str]) -> str:
    """Return a complete image of these shapes on a white background."""
    size = f'viewBox="0 0 {width} {height:.0f}" width="{width}" height="{height:.0f}"'
    font = f'font-family="Helvetica, Arial, DejaVu Sans, sans-serif" font-size="{FONT_SIZE}"'
    background = '<rect width="100%" height="100%" fill="white"/>'
    content = "".join([tooltip(title), PATTERNS, background, *shapes])
    return f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img" {font}>{content}</svg>'


def tooltip(title: str) -> str:
    return f"<title>{escape(sanitise(title))}</title>" if title else ""


def text(
    x: float,
    y: float,
    label: str,
    *,
    anchor: str = "start",
    fill: str = INK,
    size: float = FONT_SIZE,
    bold: bool = False,
    halo: bool = False,
    room: float = math.inf,
) -> str:
    """Return a label. If it is wider than ``room``, it is shortened and has the full text as its tooltip.

    A ``halo`` keeps it readable on top of other shapes.
    """
    attributes = f'x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{fill}" font-size="{size:g}"'
    if bold:
        attributes += ' font-weight="600"'
    if halo:
        attributes += ' stroke="white" stroke-width="4" stroke-linejoin="round" paint-order="stroke"'

    short_label = shorten(sanitise(label), room, size)
    content = escape(short_label)
    if short_label != label:
        content += tooltip(label)
    return f"<text {attributes}>{content}</text>"


def rect(
    x: float, y: float, width: float, height: float, fill: str, *, opacity: float = 1, title: str = "", stroke: str = ""
) -> str:
    width = max(width, 0)
    attributes = f'x="{x:.1f}" y="{y:.1f}" width="{width:.1f}" height="{height:.1f}" fill="{fill}"'
    if opacity != 1:
        attributes += f' fill-opacity="{opacity:g}"'
    if stroke:
        attributes += f' stroke="{stroke}"'
    if title:
        return f"<rect {attributes}>{tooltip(title)}</rect>"
    return f"<rect {attributes}/>"


def line(x1: float, y1: float, x2: float, y2: float, stroke: str, *, width: float = 1, dash: str = "") -> str:
    attributes = f'x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}" stroke="{stroke}" stroke-width="{width:g}"'
    if dash:
        attributes += f' stroke-dasharray="{dash}"'
    return f"<line {attributes}/>"


def cross(x: float, y: float, stroke: str, title: str = "") -> str:
    """Return a cross of 8 by 8 pixels around a point."""
    path = f"M{x - 4:.1f} {y - 4:.1f}l8 8m0 -8l-8 8"
    return f'<path d="{path}" stroke="{stroke}" stroke-width="2.4" fill="none">{tooltip(title)}</path>'


def diamond(x: float, y: float, fill: str, title: str = "") -> str:
    """Return a diamond of 10 by 12 pixels around a point."""
    path = f"M{x:.1f} {y - 6:.1f}l5 6l-5 6l-5 -6z"
    return f'<path d="{path}" fill="{fill}" stroke="white">{tooltip(title)}</path>'


def dot(x: float, y: float, fill: str, title: str = "") -> str:
    return f'<circle cx="{x:.1f}" cy="{y:.1f}" r="4.5" fill="{fill}" stroke="white">{tooltip(title)}</circle>'


def width_of(label: str, size: float = FONT_SIZE) -> float:
    """Estimate the width of a text in a sans-serif font."""
    return sum(_estimate_width(character) for character in label) * size


def _estimate_width(character: str) -> float:
    """Return the width of a character, as a fraction of the font size."""
    if character in NARROW_CHARACTERS:
        return 0.3
    if character in WIDE_CHARACTERS:
        return 0.86
    if character.isupper():
        return 0.68
    return 0.56


def shorten(label: str, room: float, size: float = FONT_SIZE) -> str:
    """Return what fits into ``room`` pixels, ending in "…", or "" if fewer than three letters fit."""
    if width_of(label, size) <= room:
        return label
    lengths = reversed(range(MIN_LETTERS, len(label) + 1))
    return choose_fitting((label[:length] + "…" for length in lengths), room, size)


def choose_fitting(labels: Iterable[str], room: float, size: float = FONT_SIZE) -> str:
    """Return the first label that fits into ``room`` pixels, or ""."""
    for label in labels:
        if width_of(label, size) <= room:
            return label
    return ""
