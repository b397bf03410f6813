"""Lays out plain text as wrapped paragraphs and aligned tables."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Container, Iterable, Sequence

from pytest_rmqha.base.masking.known import clean, list_exempt
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.escaping import escape

FALLBACK_SIZE = (100, 24)
"""The columns and lines to assume if the output is redirected."""
MIN_WIDTH = 60
COLUMN_SEPARATOR = "  "
NO_BREAK_SPACE = "\u00a0"


def get_width() -> int:
    """Return the width to which text is wrapped for the terminal."""
    return max(shutil.get_terminal_size(FALLBACK_SIZE).columns, MIN_WIDTH)


def wrap(text: str, width: int, first: str = "", rest: str = "  ") -> list[str]:
    """Wrap text at spaces. The first line starts with the unbroken prefix ``first``, and the others with ``rest``."""
    # Secrets are masked first, because a line break could split one.
    words = clean(text).split()
    paragraph = sanitise(" ".join(words))
    for path in list_exempt(paragraph):
        paragraph = paragraph.replace(path, path.replace(" ", NO_BREAK_SPACE))
    # At the start of a line, this word would read as a directive, and the next word would be masked as its value.
    paragraph = paragraph.replace(" password", f"{NO_BREAK_SPACE}password")
    paragraph = _disarm_commands(paragraph, is_line_start=not first.strip())
    lines = textwrap.wrap(
        paragraph,
        width,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return [line.replace(NO_BREAK_SPACE, " ") for line in lines] or [first.rstrip()]


def _disarm_commands(paragraph: str, *, is_line_start: bool) -> str:
    """Keep a CI runner from taking text for a command: a line that begins with ``::``, or ``##[`` anywhere."""
    if is_line_start and paragraph.startswith("::"):
        paragraph = f"\\{paragraph}"
    return paragraph.replace(" ::", f"{NO_BREAK_SPACE}::").replace("##[", "##\\[")


def wrap_all(texts: Iterable[str], width: int, first: str = "", rest: str = "  ") -> list[str]:
    """Wrap each text as a paragraph of its own."""
    lines = []
    for text in texts:
        lines += wrap(text, width, first, rest)
    return lines


def wrap_items(items: Sequence[str], width: int, first: str, rest: str) -> list[str]:
    """Separate short phrases with semicolons, and break the lines between phrases wherever those fit."""
    phrases = [f"{item};" for item in items[:-1]] + list(items[-1:])
    rows: list[str] = []
    for phrase in phrases:
        if rows and len(f"{rest}{rows[-1]} {phrase}") <= width:
            rows[-1] += f" {phrase}"
        else:
            rows.append(phrase)

    lines: list[str] = []
    for row in rows:
        lines += wrap(row, width, rest if lines else first, rest)
    return lines


def measure_columns(rows: Sequence[Sequence[str]]) -> list[int]:
    """Return the width of the longest cell in each column."""
    columns = zip(*rows, strict=True)
    return [max(map(len, column)) for column in columns]


def format_table(rows: Sequence[Sequence[str]], right: Container[int] = ()) -> list[str]:
    """Align the columns to the left, except those whose index is in ``right``."""
    escaped_rows = [list(map(escape, row)) for row in rows]
    widths = measure_columns(escaped_rows)
    lines = []
    for row in escaped_rows:
        cells = []
        for index, cell in enumerate(row):
            align = str.rjust if index in right else str.ljust
            cells.append(align(cell, widths[index]))
        lines.append(COLUMN_SEPARATOR.join(cells).rstrip())
    return lines


def format_outage(seconds: float | None) -> str:
    """Return a cell such as "4.1 s", "none" if no client stalled, or "-" if nothing was measured."""
    if seconds is None:
        return "-"
    return f"{seconds:.1f} s" if seconds else "none"
