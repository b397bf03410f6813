"""Strips comments from a line, for each configuration language."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import PurePosixPath

# Each pattern consumes quoted and escaped text first, so its only group matches the start of a comment.
# In each example, the comment is "note".
_DOUBLE_QUOTED = r"\"(?:\\.|[^\"\\])*(?:\"|$)"
_SINGLE_QUOTED = r"'[^']*(?:'|$)"
_HAPROXY = re.compile(rf"{_DOUBLE_QUOTED}|{_SINGLE_QUOTED}|\\.|(#)")  # stats realm "a#b"# note
_CUTTLEFISH = re.compile(r"^[^=#]*=[ \t]*'[^']*'|(#)")  # cluster_name = 'a#b' # note
_ERLANG = re.compile(rf"{_DOUBLE_QUOTED}|'(?:\\.|[^'\\])*(?:'|$)|\$\\?.|(%)")  # {"50%", $%} % note
_SHELL = re.compile(rf"{_DOUBLE_QUOTED}|{_SINGLE_QUOTED}|\\.|(?:^|(?<=[\s;]))(#)")  # NAME=a#b # note
_KEEPALIVED = re.compile(rf"{_DOUBLE_QUOTED}|\\.|([#!])")  # script "test ! -f down" ! note


def is_cuttlefish(name: str) -> bool:
    """Return whether a file of this name or path uses the syntax of rabbitmq.conf."""
    path = PurePosixPath(name)
    is_broker_file = path.name == "rabbitmq.conf" or "rabbitmq" in path.parts[:-1]
    return path.suffix == ".conf" and path.name != "rabbitmq-env.conf" and is_broker_file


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
    return partial(_cut, _SHELL)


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


def _cut(syntax: re.Pattern[str], line: str) -> str:
    for match in syntax.finditer(line):
        if match[1]:
            return line[: match.start(1)]
    return line
