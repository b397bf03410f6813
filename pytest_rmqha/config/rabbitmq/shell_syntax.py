"""Splits a shell script into logical lines, and those into commands and words. Nothing is expanded or run.

For example, ``[ -f a ] && NAME="b c"`` has two commands. The second is the single word ``NAME=b c``.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pytest_rmqha.config.source.comments import HASH_AT_START_OF_WORD

LITERAL_DOLLAR = "\ue000"
"""A placeholder for a ``$`` or backquote that is single-quoted or escaped, and so starts no expansion."""
_EXPANSION = (
    r"\$\((?:[^()]|\([^()]*\))*\)"  # $(hostname -s), with up to one level of inner parentheses
    r"|`[^`]*`"  # `hostname -s`
    r"|\$\{[^}]*\}"  # ${NAME}
)
_QUOTED = (
    rf"\"(?:\\.|{_EXPANSION}|[^\"\\])*\""  # "a b"; an expansion in it may have quotes of its own
    r"|'[^']*'"  # 'a b'
    r"|\\."  # a character after a backslash
)
_TOKEN = re.compile(
    r"(&&|\|\||[;&|()])"  # an operator, which is the only group
    rf"|(?:{_EXPANSION}|{_QUOTED}"  # or a word, made of expansions, quoted parts,
    r"|[<>]&"  # redirections as in 2>&1,
    r"|[^\s;&|()\"'`\\])+"  # and ordinary characters
)
"""Matches an operator such as ``&&``, or a whole word such as ``NAME="a b"``."""
_PIECE = re.compile(rf"{_EXPANSION}|{_QUOTED}")
"""Matches the expansions and quoted parts within a word."""
_IN_DOUBLE_QUOTES = re.compile(rf"{_EXPANSION}|\\([$`\"\\])")
r"""Matches what is special in double quotes: an expansion, or an escape such as ``\$``."""
_NO_QUOTE = ""
_SPECIAL_CHARACTERS = {
    _NO_QUOTE: re.compile(rf"\\.|[\\\"']|{HASH_AT_START_OF_WORD}"),  # an escape, final backslash, quote or comment
    '"': re.compile(r"\\.|[\\\"]"),  # an escape, a final backslash or the closing quote
    "'": re.compile("'"),
}
"""The characters that affect line continuation, by the quote that is open."""


class SimpleCommand(NamedTuple):
    """The unquoted words between two operators such as ``&&``. At either end of a line the operator is ""."""

    operator_before: str
    words: list[str]
    operator_after: str


def join_logical_lines(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the first line number and the text, without comments, of each logical line.

    A line continues after a trailing backslash and while a quote is open.
    """
    parts: list[str] = []
    first_number = 0
    open_quote = _NO_QUOTE
    for number, line in enumerate(lines, 1):
        if not parts:
            first_number = number
        scanned = _scan_line(line, open_quote)
        open_quote = scanned.open_quote
        parts.append(scanned.text)
        if not scanned.continues:
            yield first_number, "".join(parts)
            parts = []
    if parts:
        yield first_number, "".join(parts)


def strip_script_comments(script: str) -> str:
    """Return the logical lines. Whole comment lines go first, as a here-document can seem to leave a quote open."""
    lines = [line for line in script.splitlines() if not line.lstrip().startswith("#")]
    return "\n".join(text for _, text in join_logical_lines(lines))


class _ScannedLine(NamedTuple):
    text: str
    open_quote: str
    continues: bool


def _scan_line(line: str, open_quote: str) -> _ScannedLine:
    """Return the line without its comment, the quote still open at its end, and whether it continues."""
    position = 0
    while match := _SPECIAL_CHARACTERS[open_quote].search(line, position):
        position = match.end()
        mark = match[0]
        if mark == "#":
            return _ScannedLine(line[: match.start()], open_quote=_NO_QUOTE, continues=False)
        if mark == "\\":
            return _ScannedLine(line[: match.start()], open_quote, continues=True)
        if mark in ("'", '"'):
            open_quote = mark if open_quote == _NO_QUOTE else _NO_QUOTE
    if open_quote != _NO_QUOTE:
        return _ScannedLine(line + "\n", open_quote, continues=True)
    return _ScannedLine(line, open_quote=_NO_QUOTE, continues=False)


def split_commands(line: str) -> Iterator[SimpleCommand]:
    """Yield each command of a line, even an empty one."""
    previous_operator = ""
    words: list[str] = []
    for token in _TOKEN.finditer(line):
        if operator := token[1]:
            yield SimpleCommand(previous_operator, words, operator)
            previous_operator = operator
            words = []
        else:
            words.append(_PIECE.sub(_unquote, token[0]))
    yield SimpleCommand(previous_operator, words, "")


def _unquote(piece: re.Match[str]) -> str:
    """Remove quotes and escapes, leaving expansions as they are written."""
    text = piece[0]
    if text.startswith('"'):
        return _IN_DOUBLE_QUOTES.sub(_unescape_in_double_quotes, text[1:-1])
    if text.startswith("'"):
        return _mark_literal(text.strip("'"))
    if text.startswith("\\"):
        return _mark_literal(text[1:])
    return text


def _unescape_in_double_quotes(match: re.Match[str]) -> str:
    escaped_character = match[1]
    return _mark_literal(escaped_character) if escaped_character else match[0]


def _mark_literal(text: str) -> str:
    return text.replace("$", LITERAL_DOLLAR).replace("`", LITERAL_DOLLAR)
