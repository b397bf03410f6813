"""Parses rabbitmq.conf as cuttlefish does."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.config.source.comments import strip_cuttlefish_comment
from pytest_rmqha.config.source.config_file import ConfigFile

_KEY = r"[ \t]*((?:\\\.|[\w-])+(?:\.(?:\\\.|[\w-])+)*)[ \t]*=[ \t]*"
_SETTING = re.compile(rf"{_KEY}(?:'([^']*)'|(.*?))[ \t]*", re.ASCII)
_MULTILINE = re.compile(rf"{_KEY}'''(.*)", re.ASCII)


def parse_settings(file: ConfigFile) -> Iterator[tuple[int, str, str]]:
    """Yield (line, key, value) for each setting. Keys and values are case-sensitive.

    Double quotes are part of a value and single quotes are not. A value in triple single quotes may span lines
    (cuttlefish's conf_parse.peg).
    """
    lines = enumerate(file.lines, 1)
    for number, line in lines:
        if opened := _MULTILINE.fullmatch(line):
            value = opened[2]
            while "'''" not in value and (more := next(lines, None)):
                value += f"\n{more[1]}"
            yield number, _unescape_key(opened), value.partition("'''")[0].strip("\r\n")
        elif setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            yield number, _unescape_key(setting), setting[2] if setting[2] is not None else setting[3]


def find_quoted_values(file: ConfigFile) -> Iterator[tuple[int, str]]:
    """Yield (line, quotation mark) for each value that is enclosed in quotes."""
    for number, line in enumerate(file.lines, 1):
        if setting := _SETTING.fullmatch(strip_cuttlefish_comment(line)):
            if setting[2] is not None:
                yield number, "'"
            elif re.fullmatch(r'".*"', setting[3]):
                yield number, '"'


def _unescape_key(found: re.Match[str]) -> str:
    return found[1].replace("\\.", ".")
