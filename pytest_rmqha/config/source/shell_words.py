"""A file that a shell sources, as rabbitmq-env.conf: its lines, commands and words without quotes. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

LITERAL = "\ue000"
"""Stands for a ``$`` or a backquote that begins nothing: it is in single quotes or behind a backslash."""
_ASKS = r"\$\((?:[^()]|\([^()]*\))*\)|`[^`]*`|\$\{[^}]*\}"
_QUOTED = rf"\"(?:\\.|{_ASKS}|[^\"\\])*\"|'[^']*'|\\."
_TOKEN = re.compile(rf"(&&|\|\||[;&|()])|(?:{_ASKS}|{_QUOTED}|[<>]&|[^\s;&|()\"'`\\])+")
_PIECE = re.compile(rf"{_ASKS}|{_QUOTED}")
_INSIDE = re.compile(rf"{_ASKS}|\\([$`\"\\])")
_NEXT = {"": re.compile(r"\\.|[\\\"']|(?:^|(?<=[\s;]))#"), '"': re.compile(r"\\.|[\\\"]"), "'": re.compile("'")}
"""What decides how a line goes on: outside of quotes, and within those that are open."""


def whole_lines(lines: Iterable[str]) -> Iterator[tuple[int, str]]:
    """(number of its first line, text without comments) of what a shell reads as one line.

    It goes on behind a backslash at the end, and while a quote is open.
    """
    parts: list[str] = []
    first, quote = 0, ""
    for number, line in enumerate(lines, 1):
        first = first or number
        text, quote, goes_on = _read(line, quote)
        parts.append(text)
        if not goes_on:
            yield first, "".join(parts)
            parts, first = [], 0
    if parts:
        yield first, "".join(parts)


def _read(line: str, quote: str) -> tuple[str, str, bool]:
    """(what counts of a line, the quote that is open behind it, whether the next line belongs to it)"""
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


def commands_in(line: str) -> Iterator[tuple[str, list[str], str]]:
    """(operator before, words without quotes, operator behind) of each command, also an empty one. ``line``: without comment."""
    before, words = "", list[str]()
    for found in _TOKEN.finditer(line):
        if found[1]:
            yield before, words, found[1]
            before, words = found[1], []
        else:
            words.append(_PIECE.sub(_bare, found[0]))
    yield before, words, ""


def _bare(piece: re.Match[str]) -> str:
    """What a shell has to work out itself stays as it is written."""
    text = piece[0]
    if text[0] == '"':
        return _INSIDE.sub(lambda found: _literal(found[1]) if found[1] else found[0], text[1:-1])
    return _literal(text.strip("'") if text[0] == "'" else text[1:]) if text[0] in "'\\" else text


def _literal(text: str) -> str:
    return re.sub(r"[$`]", LITERAL, text)
