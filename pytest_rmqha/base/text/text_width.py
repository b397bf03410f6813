"""Estimates the width of a text in columns, of which a Chinese character takes two."""

from __future__ import annotations

from unicodedata import east_asian_width

ELLIPSIS = "…"


def count_columns(text: str) -> int:
    return sum(2 if east_asian_width(character) in "WF" else 1 for character in text)


def shorten(text: str, columns: int) -> str:
    """Replace the middle of a text that is too wide. Names of hosts often differ only at one end."""
    if count_columns(text) <= columns:
        return text
    for kept in range(min(len(text), columns) - 1, 1, -1):
        tail = kept // 2
        candidate = text[: kept - tail] + ELLIPSIS + text[-tail:]
        if count_columns(candidate) <= columns:
            return candidate
    return ELLIPSIS
