"""Reads the files of systemd's units in a host's folder: HAProxy's variables, and whether a program is restarted."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.environment_file import UnitEnvironment, read_environment_file

HAPROXY_UNIT = "/etc/systemd/system/haproxy.service"
KEEPALIVED_UNIT = "/etc/systemd/system/keepalived.service"
_PACKAGED_FILES = ("/etc/default/haproxy", "/etc/sysconfig/haproxy")
"""The units of Debian and Red Hat name these."""
_ABOUT_SERVER = ("PATH", "LD_PRELOAD", "LD_LIBRARY_PATH")
"""These name the server's own folders, and would reach every program of the copy."""
_SPECIFIER = re.compile(r"%[%Hl]")  # %H, the host name


def read_unit_environment(
    unit_paths: Sequence[str], read: Callable[[str], ConfigFile | None], hostname: str
) -> UnitEnvironment:
    """Return the variables. A file's value overrides one in ``Environment=``, whatever their order (systemd.exec)."""
    units = [unit for unit in map(read, unit_paths) if unit is not None]
    variables = {}
    for assignment in _list_words(units, "Environment"):
        name, separator, value = _expand_specifiers(assignment, hostname).partition("=")
        if separator:
            variables[name] = value

    exported: set[str] = set()
    for path in (*_PACKAGED_FILES, *_list_words(units, "EnvironmentFile")):
        if file := read(_expand_specifiers(path, hostname).removeprefix("-")):
            environment = read_environment_file(file.text)
            variables.update(environment.variables)
            exported.update(environment.exported)
    variables = {name: value for name, value in variables.items() if name not in _ABOUT_SERVER}
    return UnitEnvironment(variables, frozenset(exported))


def read_restart_policy(unit_paths: Sequence[str], read: Callable[[str], ConfigFile | None]) -> str:
    """Return the last ``Restart=`` in these files, or "always" if they force a restart after some exits."""
    units = [unit for unit in map(read, unit_paths) if unit is not None]
    if _list_words(units, "RestartForceExitStatus"):
        return "always"
    policies = list(_iter_values(units, "Restart"))
    return policies[-1] if policies else ""


def _expand_specifiers(text: str, hostname: str) -> str:
    values = {"%%": "%", "%H": hostname, "%l": hostname.partition(".")[0]}
    return _SPECIFIER.sub(lambda specifier: values[specifier[0]], text)


def _list_words(units: Sequence[ConfigFile], setting: str) -> list[str]:
    """Return the words of all lines with this setting. An empty one discards those before it."""
    words: list[str] = []
    for value in _iter_values(units, setting):
        if not value:
            words.clear()
        with suppress(ValueError):  # systemd also ignores a line with an open quote
            words += shlex.split(value)
    return words


def _iter_values(units: Sequence[ConfigFile], setting: str) -> Iterator[str]:
    for unit in units:
        for line in unit.text.replace("\\\n", " ").splitlines():
            name, _, value = line.partition("=")
            if name.strip() == setting:
                yield value.strip()
