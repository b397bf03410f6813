"""The settings of a rabbitmq.conf, read as cuttlefish reads them. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.config.source.comments import of_cuttlefish
from pytest_rmqha.config.source.config_file import ConfigFile

_KEY = r"[ \t]*((?:\\\.|[\w-])+(?:\.(?:\\\.|[\w-])+)*)[ \t]*=[ \t]*"
_SETTING = re.compile(rf"{_KEY}(?:'([^']*)'|(.*?))[ \t]*", re.ASCII)
_OVER_LINES = re.compile(rf"{_KEY}'''(.*)", re.ASCII)


def settings_in(file: ConfigFile) -> Iterator[tuple[int, str, str]]:
    """(line, key, value) of each, in their order. Keys and values keep their case, for cuttlefish knows no other.

    Double quotes belong to a value, single ones around it do not, and a value in three of them may go over lines
    (cuttlefish's conf_parse.peg).
    """
    lines = enumerate(file.lines, 1)
    for number, line in lines:
        if opened := _OVER_LINES.fullmatch(line):
            value = opened[2]
            while "'''" not in value and (more := next(lines, None)):
                value += f"\n{more[1]}"
            yield number, _key(opened), value.partition("'''")[0].strip("\r\n")
        elif setting := _SETTING.fullmatch(of_cuttlefish(line)):
            yield number, _key(setting), setting[2] if setting[2] is not None else setting[3]


def quoted_in(file: ConfigFile) -> Iterator[tuple[int, str]]:
    """(line, quotation mark) of each value that stands in quotes as a whole."""
    for number, line in enumerate(file.lines, 1):
        if setting := _SETTING.fullmatch(of_cuttlefish(line)):
            if setting[2] is not None:
                yield number, "'"
            elif re.fullmatch(r'".*"', setting[3]):
                yield number, '"'


def conf_values(file: ConfigFile) -> dict[str, tuple[int, str]]:
    """``key -> (line, value)`` of one file; the last one counts. ``broker_settings`` has those of all files."""
    return {key: (number, value) for number, key, value in settings_in(file)}


def _key(found: re.Match[str]) -> str:
    return found[1].replace("\\.", ".")
