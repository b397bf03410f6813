"""Finds what HAProxy cannot parse in haproxy.cfg: missing counterparts, misspelt keywords and invalid durations."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from pytest_rmqha.formats.haproxy.parser import (
    Section,
    SectionLine,
    expand_variables,
    get_word,
    iter_condition_depths,
    list_backend_rules,
    list_variable_names,
    split_as_written,
)
from pytest_rmqha.formats.haproxy.spelling import (
    COMMON_HEADINGS,
    NUMBER_WITH_UNIT,
    correct_keyword,
    list_duration_indexes,
)

_LITERAL_NAME = re.compile(r"[\w.:-]+")
"""Matches ``brokers``, but not ``mq_%[dst_port]``, ``${BACKEND}`` or the numeric id ``#3``."""
_SPACE_AT_KEYWORD = re.compile(r"[ \t]*+[\w.-]*+[\u00a0\u3000]")
"""Matches the start of a line that has a no-break or an ideographic space before or after its first word."""
_PLAIN_VALUE = re.compile(r"[-.]?\d[\w.,;]*")
"""Matches ``5S`` and ``1.5s``, but no variable or placeholder."""
_MEANT_AS_DURATION = re.compile(r"[-.]?\d|\$")
"""Matches the start of ``5000 # five seconds`` and ``$TIMEOUT``, but not of a value that has been masked."""


def list_certain_lines(sections: Sequence[Section]) -> list[SectionLine]:
    """Return the lines that have words, and are in no conditional block."""
    return [line for line, depth in iter_condition_depths(sections) if depth == 0]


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


def find_misspelt_keywords(sections: Sequence[Section]) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of each keyword that the parser has read as it is meant."""
    for line in list_certain_lines(sections):
        written = split_as_written(line.text)
        meant = correct_keyword(written, is_indented=line.text[:1].isspace())
        if _SPACE_AT_KEYWORD.match(line.text):
            yield line.number, "the keyword has a space beside it that is not an ASCII space"
        elif meant[0] != written[0] and meant[0] in COMMON_HEADINGS:
            yield line.number, f"this keyword must be written '{meant[0]}'"
        elif meant != written:  # it is not quoted, because a stray word may be a secret
            yield line.number, "no keyword has capital letters"


def find_invalid_durations(sections: Sequence[Section], environment: Mapping[str, str]) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of the first such duration in each line."""
    lines = list_certain_lines(sections)
    reassigned = {get_word(line.words, 1) for line in lines if line.words[0] == "setenv"}
    known = {name: value for name, value in environment.items() if name not in reassigned}
    for line in lines:
        words = split_as_written(line.text)
        for index in list_duration_indexes(words):
            if description := _describe_invalid_duration(words[index], known):
                yield line.number, description
                break


def _describe_invalid_duration(word: str, environment: Mapping[str, str]) -> str:
    """Return "" if the word is a duration, or may be one. A variable's value is not quoted."""
    if _PLAIN_VALUE.fullmatch(word):
        return "" if _is_duration(word) else f"{word} is not a duration"
    names = list_variable_names(word)
    if not names or not environment.keys() >= set(names):
        return ""
    value = expand_variables(word, environment)
    if _is_duration(value) or not _MEANT_AS_DURATION.match(value):
        return ""
    description = f"the value of {' and '.join(names)} is not a duration"
    if "$" in value or "#" in value:
        description += " (systemd expands no variable in an environment file, and keeps a comment after a value)"
    return description


def _is_duration(word: str) -> bool:
    return word.isdecimal() or bool(NUMBER_WITH_UNIT.match(word))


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
