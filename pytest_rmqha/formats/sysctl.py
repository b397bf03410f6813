"""Reads the one kernel setting of a host that its copy gets."""

from __future__ import annotations

import re
from collections.abc import Iterable

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine

NONLOCAL_BIND = "net.ipv4.ip_nonlocal_bind"
_NONLOCAL_BIND_LINE = re.compile(r"[ \t-]*net[./]ipv4[./]ip_nonlocal_bind\s*=\s*(?P<value>\d)")
"""Matches ``net.ipv4.ip_nonlocal_bind = 1``, which lets a standby HAProxy bind the VIP."""


def find_nonlocal_bind(files: Iterable[ConfigFile]) -> tuple[str, SourceLine] | None:
    """Return the last value of ``ip_nonlocal_bind`` with its line, if the files set it."""
    last = None
    for file in files:
        for number, text in enumerate(file.lines, start=1):
            if setting := _NONLOCAL_BIND_LINE.match(text):
                last = setting["value"], SourceLine(file, number, text.strip())
    return last
