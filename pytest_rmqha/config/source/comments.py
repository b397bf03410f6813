"""Where the comment of a line begins, in each of the languages that configuration is written in. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import PurePosixPath

# Each finds quoted and escaped text as a whole, so that what is left to its one group begins a comment.
_HAPROXY = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'[^']*(?:'|$)|\\.|(#)")
_CUTTLEFISH = re.compile(r"^[^=#]*=[ \t]*'[^']*'|(#)")
_ERLANG = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'(?:\\.|[^'\\])*(?:'|$)|\$\\?.|(%)")
_SHELL = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|'[^']*(?:'|$)|\\.|(?:^|(?<=[\s;]))(#)")
_KEEPALIVED = re.compile(r"\"(?:\\.|[^\"\\])*(?:\"|$)|\\.|([#!])")


def is_cuttlefish(name: str) -> bool:
    """Whether a file of that name or path is in the language of rabbitmq.conf: so is every other one beside it."""
    path = PurePosixPath(name)
    is_brokers = path.name == "rabbitmq.conf" or "rabbitmq" in path.parts[:-1]
    return path.suffix == ".conf" and path.name != "rabbitmq-env.conf" and is_brokers


def comments_of(name: str) -> Callable[[str], str]:
    """What takes a line of a file of that name or path up to its comment; JSON has none."""
    path = PurePosixPath(name)
    if path.suffix == ".json":
        return str
    if path.suffix == ".cfg":
        return of_haproxy
    if is_cuttlefish(name):
        return of_cuttlefish
    if path.suffix == ".conf" and path.name != "rabbitmq-env.conf":
        return of_keepalived
    return partial(_cut, _ERLANG if path.suffix == ".config" or path.name == "enabled_plugins" else _SHELL)


def without_comment(name: str, line: str) -> str:
    return comments_of(name)(line)


def of_haproxy(line: str) -> str:
    """``#`` outside of quotes, also within a word (haproxy's parse_line in src/tools.c)."""
    return _cut(_HAPROXY, line)


def of_cuttlefish(line: str) -> str:
    """``#`` anywhere but in a value in single quotes (cuttlefish's conf_parse.peg): ``default_pass = a#b`` is ``a``."""
    return _cut(_CUTTLEFISH, line)


def of_keepalived(line: str) -> str:
    """``#`` and ``!`` anywhere but in double quotes (keepalived.conf(5), decomment in lib/parser.c)."""
    return _cut(_KEEPALIVED, line)


def _cut(marks: re.Pattern[str], line: str) -> str:
    return next((line[: found.start(1)] for found in marks.finditer(line) if found[1]), line)
