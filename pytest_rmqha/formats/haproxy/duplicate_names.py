"""Finds the names that haproxy.cfg uses twice, and that HAProxy refuses from some series on.

The rules follow cfg_parse_listen and check_config_validity in HAProxy 2.0 and 3.3.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.parser import PROXIES, BackendServer, Section
from pytest_rmqha.formats.haproxy.structure import list_certain_lines

UNIQUE_NAMES_SINCE = "3.3"
PLAIN_DUPLICATES_SINCE = "2.0"
"""Even older series refuse two sections that can do the same, and two servers that no ``id`` tells apart."""


class DuplicateName(NamedTuple):
    number: int
    description: str
    since: str


def find_duplicate_names(sections: Sequence[Section]) -> Iterator[DuplicateName]:
    """Yield each second use of a name, except under an ``.if`` and where a variable decides the name."""
    certain_numbers = {line.number for line in list_certain_lines(sections)}
    first_by_name: dict[str, Section] = {}
    for section in sections:
        is_named = section.kind in (*PROXIES, "defaults") and section.name and "$" not in section.name
        if not is_named or section.lines[0].number not in certain_numbers:
            continue
        first = first_by_name.setdefault(section.name, section)
        kinds = {first.kind, section.kind}
        if first is not section and kinds != {"defaults"}:
            can_do_the_same = "defaults" not in kinds and kinds != {"frontend", "backend"}
            description = f"a {first.kind} section and a {section.kind} section that are both named {section.name}"
            since = PLAIN_DUPLICATES_SINCE if can_do_the_same else UNIQUE_NAMES_SINCE
            yield DuplicateName(section.lines[0].number, description, since)
        if section.is_backend and not section.is_disabled:
            yield from _find_duplicate_servers([server for server in section.servers if server.line in certain_numbers])


def _find_duplicate_servers(servers: Sequence[BackendServer]) -> Iterator[DuplicateName]:
    first_by_name: dict[str, BackendServer] = {}
    for server in servers:
        for name in server.names:
            first = first_by_name.setdefault(name, server)
            if first is not server and "$" not in name:
                has_id = first.value_of("id") or server.value_of("id")
                since = UNIQUE_NAMES_SINCE if has_id else PLAIN_DUPLICATES_SINCE
                yield DuplicateName(server.line, f"two servers of one section that are both named {name}", since)
                break
