"""Words the manifest's list of untested things for the reports."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Untested

MOST_NAMES = 200
"""The names of one item outside the short terminal summary. CI systems limit the size of what they show."""


def translate_untested(words: Words, item: Untested) -> str:
    """Return the item's text, without its names. What a test or a deployment has worded stays in English."""
    template = words.untested.get(item.code)
    return template.format(**item.details) if template else item.text


def describe_untested(words: Words, item: Untested, most_names: int) -> str:
    """Return the item's text after the first of its names or scenario ids."""
    text = translate_untested(words, item)
    names = item.names or item.ids
    if not names:
        return text
    return f"{words.format_list(names, most_names)}: {text}"


def describe_general_limits(words: Words, items: Sequence[Untested]) -> str:
    """Return the items that are not about this stack in particular, in one line."""
    return words("semicolon").join(translate_untested(words, item) for item in items if item.is_general)


def list_untested_lines(words: Words, items: Sequence[Untested], most_names: int) -> list[str]:
    """Return a line for each item about this stack, and one for all others."""
    lines = [describe_untested(words, item, most_names) for item in items if not item.is_general]
    return [*lines, describe_general_limits(words, items)]
