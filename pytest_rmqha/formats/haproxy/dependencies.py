"""Finds the sections of haproxy.cfg whose settings or state decide how another section treats its clients."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence

from pytest_rmqha.formats.haproxy.binds import find_link
from pytest_rmqha.formats.haproxy.parser import Section, index_sections, list_backends, select_backends

_FETCH_ARGUMENT = re.compile(r"\b(?:nbsrv|connslots|queue|srv_\w+|be_\w+)\(([\w.:-]+)")
"""Captures the backend in ``nbsrv(brokers)`` and ``srv_is_up(brokers/mq1)``."""


def list_needed_sections(
    section: Section, sections: Sequence[Section], preferred: Collection[Section] = ()
) -> list[Section]:
    """Return the section, and all that it depends on, directly or not.

    If a frontend has any of the ``preferred`` backends, its other backends are left out.
    """
    needed = [section]
    known = {section}
    for current in needed:  # it grows during the loop
        for dependency in _list_dependencies(current, sections, preferred):
            if dependency not in known:
                known.add(dependency)
                needed.append(dependency)
    return needed


def _list_dependencies(
    section: Section, sections: Sequence[Section], preferred: Collection[Section]
) -> Iterator[Section]:
    yield from index_sections(sections).select_kind("global")
    yield from section.ancestors()

    backends = select_backends(list_backends(section), sections)
    yield from [backend for backend in backends if backend in preferred] or backends

    for line in section.lines:
        yield from select_backends(_FETCH_ARGUMENT.findall(" ".join(line.words)), sections)

    for server in section.servers:
        tracked_backend, _, _ = server.value_of("track").rpartition("/")
        yield from select_backends([tracked_backend], sections)
        for kind in ("resolvers", "healthcheck"):
            of_kind = index_sections(sections).select_kind(kind)
            yield from (other for other in of_kind if other.name == server.value_of(kind))
        if link := find_link(server.address, sections):
            yield link.section
