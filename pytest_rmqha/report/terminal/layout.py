"""Lays out plain text as wrapped paragraphs and aligned tables."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Container, Sequence

from pytest_rmqha.masking.known import clean
from pytest_rmqha.masking.words import sanitise


def get_width() -> int:
    """Return the width of the terminal, or 100 if the output is redirected."""
    return max(shutil.get_terminal_size((100, 24)).columns, 60)


def wrap(text: str, width: int, first: str = "", rest: str = "  ") -> list[str]:
    """Wrap text at spaces, after the unbroken prefix ``first``. Secrets are masked first, as a break could split one."""
    text = sanitise(" ".join(clean(text).split()))
    wrapper = textwrap.TextWrapper(width, first, rest, break_long_words=False, break_on_hyphens=False)
    return wrapper.wrap(text) or [first.rstrip()]


def format_table(rows: Sequence[Sequence[str]], right: Container[int] = ()) -> list[str]:
    """Align the columns to the left, except those whose index is in ``right``."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        "  ".join(cell.rjust(widths[n]) if n in right else cell.ljust(widths[n]) for n, cell in enumerate(row)).rstrip()
        for row in rows
    ]
