"""Puts text into Markdown, masked, and so that none of it is taken for markup."""

from __future__ import annotations

import re
from collections.abc import Sequence

from pytest_rmqha.base.masking.words import sanitise

_SPECIAL = re.compile(r"([\\`*_{}\[\]<>#|~&@])")
"""Matches a character that Markdown, HTML or a mention would interpret, such as ``*`` or ``@``."""
_BACKTICKS = re.compile("`+")
"""Matches a run of backticks, which could close a code span or block."""


def escape(text: str) -> str:
    """Return the text on one line, with Markdown syntax escaped."""
    return _SPECIAL.sub(r"\\\1", _to_single_line(text))


def format_code(text: str) -> str:
    """Return the text as a code span."""
    content = _to_single_line(text)
    if "`" not in content:
        return f"`{content}`"
    fence = _build_fence(content, shortest=1)
    return f"{fence} {content} {fence}"


def format_block(lines: Sequence[str], language: str) -> str:
    fence = _build_fence("".join(lines), shortest=3)
    return "\n".join([fence + language, *lines, fence])


def _build_fence(content: str, *, shortest: int) -> str:
    """Return a run of backticks that is longer than any in the content."""
    longest_run = max((len(run) for run in _BACKTICKS.findall(content)), default=0)
    return "`" * max(shortest, longest_run + 1)


def _to_single_line(text: str) -> str:
    return sanitise(" ".join(text.split()))
