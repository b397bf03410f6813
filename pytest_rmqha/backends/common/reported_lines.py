"""Finds the lines of the user's files that a program names when it says why it cannot start."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.deployment.copy.site_settings import locate_line
from pytest_rmqha.formats.config_file import ConfigFile, find_file, find_file_at
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings

WHY = "the program's error concerns this line"
FIX = "Correct what the program reports."

_POSITION = re.compile(r"(?P<path>/[^\s\[\]():]+):(?: Line )?(?P<line>\d+)\b|\(Line (?P<only_line>\d+)\)")
"""Matches in HAProxy's ``[/a.cfg:6]``, nginx's ``in /a.conf:4``, and keepalived's ``(/a.conf: Line 9)``."""
_SETTING_KEY = re.compile(r"(?<![\w./@-])[a-z_]+(?:\.[a-z_]+)+")
"""Matches ``definitions.import_backend``, but not the end of a path."""
_PATH = re.compile(r"/[\w./@-]+")
_FAILED_PORT = re.compile(r'could_not_start_listener,(?:"[^"]*",|.*?\{port,)(\d+)|distribution port (\d+)')
"""Captures the port in ``{could_not_start_listener,"::",5672,``, and in that of a plugin, which lists its options."""
_LISTENER_KEY = re.compile(r"listener|port")
_FAILED_BIND = re.compile(r"bind\(\) to \S+:(\d+) failed")
"""Captures the port in nginx's ``bind() to 0.0.0.0:5672 failed``, which states no line."""


def locate_in_broker(reason: str, files: Sequence[ConfigFile]) -> list[Location]:
    """Return the settings whose key, path or port the reason has, or else those of a key's group."""
    settings = read_settings(files).values
    named_keys = _SETTING_KEY.findall(reason)
    paths = _PATH.findall(reason)
    ports = ["".join(groups) for groups in _FAILED_PORT.findall(reason)]

    keys = []
    for key, setting in settings.items():
        has_port = _LISTENER_KEY.search(key) and setting.value.rpartition(":")[2] in ports
        if key in named_keys or setting.value in paths or has_port:
            keys.append(key)
    groups = tuple(f"{key.rpartition('.')[0]}." for key in named_keys)
    keys = keys or [key for key in settings if key.startswith(groups)]
    return [_locate(settings[key].file, settings[key].line) for key in keys]


def locate_in_balancer(reason: str, files: Sequence[ConfigFile]) -> list[Location]:
    """Return the lines that the reason states. ``files`` are as the program has read them."""
    return list(dict.fromkeys(_locate(file, line) for file, line in _list_lines(reason, files)))


def _list_lines(reason: str, files: Sequence[ConfigFile]) -> Iterator[tuple[ConfigFile, int]]:
    for position in _POSITION.finditer(reason):
        file = find_file_at(files, position["path"]) if position["path"] else find_file(files, "keepalived.conf")
        line = int(position["line"] or position["only_line"])
        if file and file.place(line)[1]:  # a line that the copy has added is not the user's
            yield file, line
    for port in _FAILED_BIND.findall(reason):
        listen = re.compile(rf"\blisten\s+(?:\S*:)?{port}\b")
        for file in files:
            yield from ((file, number) for number, text in file.bare_lines if listen.search(text))


def _locate(file: ConfigFile, line: int) -> Location:
    return replace(locate_line(file, line, WHY, fix=FIX), is_reported=True)
