"""Strips comments from a line, for each configuration language."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from pathlib import PurePosixPath

# Text in which a comment sign has no effect. An unterminated string extends to the end of the line.
_DOUBLE_QUOTED = r"\"(?:\\.|[^\"\\])*(?:\"|$)"  # "a \" b"
_SINGLE_QUOTED = r"'[^']*(?:'|$)"  # 'a b', without escapes
_ESCAPED_CHARACTER = r"\\."  # \#
_ERLANG_ATOM = r"'(?:\\.|[^'\\])*(?:'|$)"  # 'a \' b'
_ERLANG_CHARACTER = r"\$\\?."  # $%
_QUOTED_SETTING = r"^[^=#]*=[ \t]*'[^']*'"  # cluster_name = 'a#b'

_HASH_AT_START_OF_WORD = r"(?:^|(?<=[\s;&|])(?<!\\.))#"  # the second sign in: NAME=a#b # note


def _compile_syntax(comment_sign: str, *, except_in: Sequence[str]) -> re.Pattern[str]:
    """Return a pattern that matches either a piece of text to skip, or a comment sign as the group ``comment``."""
    alternatives = [*except_in, f"(?P<comment>{comment_sign})"]
    return re.compile("|".join(alternatives))


_HAPROXY = _compile_syntax("#", except_in=[_DOUBLE_QUOTED, _SINGLE_QUOTED, _ESCAPED_CHARACTER])
_CUTTLEFISH = _compile_syntax("#", except_in=[_QUOTED_SETTING])  # cuttlefish is the parser of rabbitmq.conf
_ERLANG = _compile_syntax("%", except_in=[_DOUBLE_QUOTED, _ERLANG_ATOM, _ERLANG_CHARACTER])
_SHELL = _compile_syntax(_HASH_AT_START_OF_WORD, except_in=[_DOUBLE_QUOTED, _SINGLE_QUOTED, _ESCAPED_CHARACTER])
_KEEPALIVED = _compile_syntax("[#!]", except_in=[_DOUBLE_QUOTED, _ESCAPED_CHARACTER])


def is_cuttlefish(name: str) -> bool:
    """Return whether a file of this name or path uses the syntax of rabbitmq.conf."""
    path = PurePosixPath(name)
    is_broker_file = path.name == "rabbitmq.conf" or "rabbitmq" in path.parts[:-1]
    return path.suffix == ".conf" and path.name != "rabbitmq-env.conf" and is_broker_file


@lru_cache(maxsize=256)  # it is asked for each line
def get_comment_stripper(name: str) -> Callable[[str], str]:
    """Return the function that strips comments from a line of this file. JSON has no comments."""
    path = PurePosixPath(name)
    if path.suffix == ".json":
        return lambda line: line
    if path.suffix == ".cfg":
        return strip_haproxy_comment
    if is_cuttlefish(name):
        return strip_cuttlefish_comment
    if path.suffix == ".conf" and path.name != "rabbitmq-env.conf":
        return strip_keepalived_comment
    if path.suffix == ".config" or path.name == "enabled_plugins":
        return partial(_cut, _ERLANG)
    return strip_shell_comment


def strip_comment(name: str, line: str) -> str:
    return get_comment_stripper(name)(line)


def strip_haproxy_comment(line: str) -> str:
    """Cut at ``#`` outside quotes, even within a word (parse_line in HAProxy's src/tools.c)."""
    return _cut(_HAPROXY, line)


def strip_cuttlefish_comment(line: str) -> str:
    """Cut at ``#`` outside a single-quoted value: ``default_pass = a#b`` sets ``a`` (cuttlefish's conf_parse.peg)."""
    return _cut(_CUTTLEFISH, line)


def strip_keepalived_comment(line: str) -> str:
    """Cut at ``#`` or ``!`` outside double quotes (keepalived.conf(5); decomment in lib/parser.c)."""
    return _cut(_KEEPALIVED, line)


def strip_shell_comment(line: str) -> str:
    return _cut(_SHELL, line)


@lru_cache(maxsize=4096)  # several parsers read each line, for each member
def _cut(syntax: re.Pattern[str], line: str) -> str:
    for match in syntax.finditer(line):
        if match["comment"]:
            return line[: match.start("comment")]
    return line
