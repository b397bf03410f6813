"""Strips comments from a line, for each configuration language."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import PurePosixPath

# Each pattern consumes quoted and escaped text first, so its only group matches the start of a comment.
_HAPROXY = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'[^']*(?:'|$)|\\.|(#)")
_CUTTLEFISH = re.compile(r"^[^=#]*=[ \t]*'[^']*'|(#)")
_ERLANG = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'(?:\\.|[^'\\])*(?:'|$)|\$\\?.|(%)")
_SHELL = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'[^']*(?:'|$)|\\.|(?:^|(?<=[\s;]))(#)")
_KEEPALIVED = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|\\.|([#!])")


def is_cuttlefish(name: str) -> bool:
    """Return whether a file of this name or path uses the syntax of rabbitmq.conf."""
    path = PurePosixPath(name)
    is_broker_file = path.name == "rabbitmq.conf" or "rabbitmq" in path.parts[:-1]
    return path.suffix == ".conf" and path.name != "rabbitmq-env.conf" and is_broker_file


def get_comment_stripper(name: str) -> Callable[[str], str]:
    """Return the function that strips comments from a line of this file. JSON has no comments."""
    path = PurePosixPath(name)
    if path.suffix == ".json":
        return str
    if path.suffix == ".cfg":
        return strip_haproxy_comment
    if is_cuttlefish(name):
        return strip_cuttlefish_comment
    if path.suffix == ".conf" and path.name != "rabbitmq-env.conf":
        return strip_keepalived_comment
    return partial(_cut, _ERLANG if path.suffix == ".config" or path.name == "enabled_plugins" else _SHELL)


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


def _cut(marks: re.Pattern[str], line: str) -> str:
    return next((line[: found.start(1)] for found in marks.finditer(line) if found[1]), line)
