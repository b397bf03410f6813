"""Compares the lines of a host's file with those of its partner's, regardless of their order.

A line that only the host has is *extra*, and one that only the partner has is *missing*. Where an extra line seems to
replace a missing one, as ``maxconn 5`` replaces ``maxconn 100``, the missing line is its *counterpart*.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from difflib import SequenceMatcher, get_close_matches
from typing import NamedTuple

# Searching for the most similar line is slow, so it is limited to this many lines of this length.
MAX_CANDIDATES = 50
MAX_COMPARED_LENGTH = 1000


_KEYWORD_END = re.compile(r"[\s=,:]")
"""Matches what follows the keyword in ``maxconn 100``, ``heartbeat=10``, ``{heartbeat, 10}`` and ``"name": "a"``."""


class NumberedLine(NamedTuple):
    number: int
    text: str


class MissingLine(NamedTuple):
    """A line that only the partner has."""

    after: int  # the number of the host's line that it would follow
    text: str


class ExtraLine(NamedTuple):
    """A line that only the host has, and the partner's line that it replaces, if any."""

    line: NumberedLine
    counterpart: str | None


class LineDiff(NamedTuple):
    """The extra lines, and those missing lines that are not the counterpart of one."""

    extra: list[ExtraLine]
    missing: list[MissingLine]


def diff_lines(
    own: Sequence[NumberedLine], other: Sequence[NumberedLine], swap_hosts: Callable[[str], str]
) -> LineDiff:
    """Compare two files. ``swap_hosts`` returns a line of the host as its partner would write it."""
    unaligned, missing = _find_unaligned(own, other)

    extra = []
    for line in unaligned:
        if _remove_first(missing, line.text):
            continue  # the line was only moved
        if _remove_first(missing, swap_hosts(line.text)):
            continue  # the line differs only in the host that it names
        extra.append(line)
    return _pair_counterparts(own, extra, missing)


def _find_unaligned(
    own: Sequence[NumberedLine], other: Sequence[NumberedLine]
) -> tuple[list[NumberedLine], list[MissingLine]]:
    """Return the lines of the host, and those of its partner, that an ordinary diff would show."""
    unaligned: list[NumberedLine] = []
    missing: list[MissingLine] = []
    matcher = SequenceMatcher(a=[line.text for line in own], b=[line.text for line in other])
    for kind, start, end, other_start, other_end in matcher.get_opcodes():
        if kind != "equal":
            unaligned += own[start:end]
            after = _get_previous_number(own, start)
            missing += [MissingLine(after, line.text) for line in other[other_start:other_end]]
    return unaligned, missing


def _pair_counterparts(
    own: Sequence[NumberedLine], extra: Sequence[NumberedLine], missing: Sequence[MissingLine]
) -> LineDiff:
    """Give each extra line its counterpart. No missing line is used twice."""
    previous_numbers = {line.number: _get_previous_number(own, index) for index, line in enumerate(own)}
    extra_keywords = {_get_keyword(line.text) for line in extra}
    unpaired = list(missing)
    extra_lines = []
    for line in extra:
        counterpart = _find_counterpart(line.text, unpaired, previous_numbers[line.number], extra_keywords)
        if counterpart is not None:
            _remove_first(unpaired, counterpart)
        extra_lines.append(ExtraLine(line, counterpart))
    return LineDiff(extra_lines, unpaired)


def _get_previous_number(lines: Sequence[NumberedLine], index: int) -> int:
    """Return the number of the line before ``lines[index]``, or 1 at the top of the file."""
    return lines[index - 1].number if index > 0 else 1


def _find_counterpart(
    text: str, missing: Sequence[MissingLine], after: int, extra_keywords: Collection[str]
) -> str | None:
    """Return the partner's line that an extra line most likely replaces.

    That is a line with the same keyword, as ``maxconn 100`` is for ``maxconn 5``. Failing that, it is one at the same
    place, after line number ``after``, unless its keyword makes it the counterpart of another extra line.
    """
    considered = missing[:MAX_CANDIDATES]
    candidates = [line.text for line in considered if _get_keyword(line.text) == _get_keyword(text)]
    if not candidates:
        at_same_place = [line.text for line in considered if line.after == after]
        candidates = [candidate for candidate in at_same_place if _get_keyword(candidate) not in extra_keywords]
    if not candidates:
        return None
    if len(text) >= MAX_COMPARED_LENGTH:
        return candidates[0]
    return get_close_matches(text, candidates, n=1, cutoff=0)[0]


def _get_keyword(line: str) -> str:
    """Return the setting that a line sets. It is empty for a bare address."""
    return _KEYWORD_END.split(line, maxsplit=1)[0].lstrip("0123456789./")


def _remove_first(lines: list[MissingLine], text: str) -> bool:
    """Remove the first line with that text, and return whether there was one."""
    for line in lines:
        if line.text == text:
            lines.remove(line)
            return True
    return False
