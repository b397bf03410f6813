"""Reads the files of systemd's units in a host's folder: HAProxy's variables, and whether a program is restarted."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.rabbitmq.env_conf import read_env_conf

HAPROXY_UNIT = "/etc/systemd/system/haproxy.service"
KEEPALIVED_UNIT = "/etc/systemd/system/keepalived.service"
_PACKAGED_FILES = ("/etc/default/haproxy", "/etc/sysconfig/haproxy")
"""The units of Debian and Red Hat name these."""
_ABOUT_SERVER = ("PATH", "LD_PRELOAD", "LD_LIBRARY_PATH")
"""These name the server's own folders, and would reach every program of the copy."""


def read_unit_environment(unit_paths: Sequence[str], read: Callable[[str], ConfigFile | None]) -> dict[str, str]:
    """Return the variables. A file's value overrides one in ``Environment=``, whatever their order (systemd.exec)."""
    units = [unit for unit in map(read, unit_paths) if unit is not None]
    variables = {}
    for assignment in _list_words(units, "Environment"):
        name, separator, value = assignment.partition("=")
        if separator:
            variables[name] = value

    for path in (*_PACKAGED_FILES, *_list_words(units, "EnvironmentFile")):
        if file := read(path.removeprefix("-")):
            # The parser of rabbitmq-env.conf reads any shell assignments, but selects its file by name.
            assignments = read_env_conf([replace(file, name="rabbitmq-env.conf")], {}).last
            variables.update({name: assignment.value for name, assignment in assignments.items()})
    return {name: value for name, value in variables.items() if name not in _ABOUT_SERVER}


def has_restart_policy(unit_paths: Sequence[str], read: Callable[[str], ConfigFile | None]) -> bool:
    """Return whether the last ``Restart=`` in these files lets systemd start the program again."""
    units = [unit for unit in map(read, unit_paths) if unit is not None]
    policies = list(_iter_values(units, "Restart"))
    return bool(policies) and policies[-1] not in ("", "no")


def _list_words(units: Sequence[ConfigFile], setting: str) -> list[str]:
    """Return the words of all lines with this setting. An empty one discards those before it."""
    words: list[str] = []
    for value in _iter_values(units, setting):
        if not value:
            words.clear()
        with suppress(ValueError):  # systemd also ignores a line with an open quote
            words += shlex.split(value.replace("%%", "%"))
    return words


def _iter_values(units: Sequence[ConfigFile], setting: str) -> Iterator[str]:
    for unit in units:
        for line in unit.text.replace("\\\n", " ").splitlines():
            name, _, value = line.partition("=")
            if name.strip() == setting:
                yield value.strip()
