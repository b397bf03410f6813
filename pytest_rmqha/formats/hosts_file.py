"""Reads ``/etc/hosts``."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Address
from typing import NamedTuple


class HostEntry(NamedTuple):
    address: str
    line: int


def read_host_entries(lines: Iterable[str], *, with_loopback: bool = False) -> dict[str, HostEntry]:
    """Return for each name its first IPv4 address, by default the first at which other hosts can reach it."""
    entries: dict[str, HostEntry] = {}
    for number, line in enumerate(lines, 1):
        words = line.partition("#")[0].split()
        if words and _is_usable(words[0], with_loopback=with_loopback):
            for name in words[1:]:
                entries.setdefault(name, HostEntry(words[0], number))
    return entries


def _is_usable(text: str, *, with_loopback: bool) -> bool:
    try:
        address = IPv4Address(text)
    except ValueError:
        return False
    return (with_loopback or not address.is_loopback) and not text.startswith("0.")
