"""Splits a shell script such as rabbitmq-env.conf into lines, commands and unquoted words."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

LITERAL = "\ue000"
"""A placeholder for a ``$`` or backquote that is single-quoted or escaped, and so starts no expansion."""
_EXPANSION = r"\$\((?:[^()]|\([^()]*\))*\)|`[^`]*`|\$\{[^}]*\}"
_QUOTED = rf"\"(?:\\.|{_EXPANSION}|[^\"\\])*\"|'[^']*'|\\."
_TOKEN = re.compile(rf"(&&|\|\||[;&|()])|(?:{_EXPANSION}|{_QUOTED}|[<>]&|[^\s;&|()\"'`\\])+")
_PIECE = re.compile(rf"{_EXPANSION}|{_QUOTED}")
_IN_DOUBLE_QUOTES = re.compile(rf"{_EXPANSION}|\\([$`\"\\])")
_NEXT = {"": re.compile(r"\\.|[\\\"']|(?:^|(?<=[\s;]))#"), '"': re.compile(r"\\.|[\\\"]"), "'": re.compile("'")}
"""The characters that affect line continuation, by the quote that is open."""


def join_logical_lines(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """Yield the first line number and the text, without comments, of each logical line.

    A line continues after a trailing backslash and while a quote is open.
    """
    parts: list[str] = []
    first, quote = 0, ""
    for number, line in enumerate(lines, 1):
        first = first or number
        text, quote, continues = _scan_line(line, quote)
        parts.append(text)
        if not continues:
            yield first, "".join(parts)
            parts, first = [], 0
    if parts:
        yield first, "".join(parts)


def _scan_line(line: str, quote: str) -> tuple[str, str, bool]:
    """Return the line without its comment, the quote still open at its end, and whether it continues."""
    at = 0
    while found := _NEXT[quote].search(line, at):
        at, mark = found.end(), found[0]
        if mark == "#":
            return line[: found.start()], "", False
        if mark == "\\":
            return line[: found.start()], quote, True
        if len(mark) == 1:
            quote = "" if quote else mark
    return line + "\n" * bool(quote), quote, bool(quote)


def split_commands(line: str) -> Iterator[tuple[str, list[str], str]]:
    """Yield (preceding operator, unquoted words, following operator) for each command of a line, even an empty one."""
    before, words = "", list[str]()
    for found in _TOKEN.finditer(line):
        if found[1]:
            yield before, words, found[1]
            before, words = found[1], []
        else:
            words.append(_PIECE.sub(_unquote, found[0]))
    yield before, words, ""


def _unquote(piece: re.Match[str]) -> str:
    """Remove quotes and escapes, leaving expansions as they are written."""
    text = piece[0]
    if text[0] == '"':
        return _IN_DOUBLE_QUOTES.sub(lambda found: _mark_literal(found[1]) if found[1] else found[0], text[1:-1])
    return _mark_literal(text.strip("'") if text[0] == "'" else text[1:]) if text[0] in "'\\" else text


def _mark_literal(text: str) -> str:
    return re.sub(r"[$`]", LITERAL, text)
