"""Keeps text from a user's files on its line, so that it can neither pose as our output nor control the terminal.

A message with several lines says so with ``Lines``. A line break in any other text is shown as ``\\n``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from pytest_rmqha.base.masking.known import clean

_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")
"""Matches a line break, ESC or another control character except the tab, a change of direction, or an invalid byte."""


class Lines(str):
    """Text whose line breaks are ours. A string operation returns a plain string, which is the safe way to fail."""

    __slots__ = ()

    def __str__(self) -> Lines:
        """Return the text itself, where ``str()`` would make a plain copy."""
        return self


def has_control_character(text: str) -> bool:
    return _CONTROL.search(text) is not None


def escape(text: str) -> str:
    """Return the text with each control character written as in Python or YAML. ``Lines`` are already escaped."""
    if isinstance(text, Lines) or not has_control_character(text):
        return text
    masked_text = clean(text)  # an escaped secret would no longer be recognised
    return _CONTROL.sub(lambda match: match[0].encode("unicode_escape").decode(), masked_text)


def join_lines(lines: Iterable[str]) -> Lines:
    """Return the texts below each other."""
    return Lines("\n".join(escape(line) for line in lines))


def concatenate(*parts: str) -> Lines:
    """Return the texts as one, with the line breaks of those that are ``Lines``."""
    return Lines("".join(escape(part) for part in parts))


def format_items(heading: str, items: Iterable[object], marker: str = "- ") -> Lines:
    """Return a heading and an indented line for each item. Each line ends with a line break."""
    lines = [concatenate(f"  {marker}", str(item)) for item in items]
    return join_lines([heading, *lines, ""])
