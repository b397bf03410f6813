"""Finds the references and conditional blocks in haproxy.cfg that lack their counterpart."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from pytest_rmqha.formats.haproxy.parser import (
    Section,
    SectionLine,
    get_word,
    iter_condition_depths,
    list_backend_rules,
)

_LITERAL_NAME = re.compile(r"[\w.:-]+")
"""Matches ``brokers``, but not ``mq_%[dst_port]``, ``${BACKEND}`` or the numeric id ``#3``."""


def list_certain_lines(sections: Sequence[Section]) -> list[SectionLine]:
    """Return the lines that have words, and are in no conditional block."""
    return [line for line, depth in iter_condition_depths(sections) if line.words and depth == 0]


def find_undefined_backends(sections: Sequence[Section]) -> Iterator[tuple[int, str]]:
    """Yield the line and the name of each reference that HAProxy certainly cannot resolve."""
    defined = {section.name for section in sections if section.is_backend}
    if any("$" in name for name in defined):  # an unknown variable may stand for any name
        return
    certain_numbers = {line.number for line in list_certain_lines(sections)}
    for section in sections:
        if not section.is_frontend or section.is_disabled or section.lines[0].number not in certain_numbers:
            continue
        for number, words in list_backend_rules(section):
            name = words[1]
            if number in certain_numbers and _LITERAL_NAME.fullmatch(name) and name not in defined:
                yield number, name


def find_unmatched_conditions(sections: Sequence[Section]) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of each directive of an incomplete conditional block."""
    open_lines = []
    for section in sections:
        for line in section.lines:
            keyword = get_word(line.words, 0)
            if keyword == ".if":
                open_lines.append(line.number)
            elif keyword in (".elif", ".else", ".endif") and not open_lines:
                yield line.number, f"this {keyword} has no .if"
            elif keyword == ".endif":
                open_lines.pop()
    for number in open_lines:
        yield number, "this .if has no .endif"
