"""Reads ``/etc/hosts``."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address
from typing import NamedTuple


class HostEntry(NamedTuple):
    address: str
    line: int


def read_host_entries(lines: Iterable[str]) -> dict[str, HostEntry]:
    """Return for each name the first IPv4 address at which other hosts can reach it."""
    entries: dict[str, HostEntry] = {}
    for number, line in enumerate(lines, 1):
        words = line.partition("#")[0].split()
        if words and _is_reachable(words[0]):
            for name in words[1:]:
                entries.setdefault(name, HostEntry(words[0], number))
    return entries


def _is_reachable(text: str) -> bool:
    try:
        address = IPv4Address(text)
    except ValueError:
        return False
    return not address.is_loopback and not text.startswith("0.")
