"""Finds the timeouts with which HAProxy closes an idle AMQP connection."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    PROXIES,
    Section,
    Sections,
    find_amqp_sections,
    get_word,
    index_sections,
    list_backends,
    parse_duration,
    read_sections,
)


class IdleTimeout(NamedTuple):
    """A ``timeout`` line. Its ``name`` is "client", "server" or "tunnel"."""

    line: int
    name: str
    seconds: float


def find_idle_timeouts(
    haproxy: ConfigFile, ports: Collection[int] = DEFAULT_AMQP_PORTS, environment: Mapping[str, str] | None = None
) -> list[IdleTimeout]:
    """Return each timeout that closes an idle AMQP connection, in file order."""
    return list(_list_idle_timeouts(index_sections(read_sections(haproxy, environment)), frozenset(ports)))


@derived_once
def _list_idle_timeouts(sections: Sections, ports: frozenset[int]) -> Sequence[IdleTimeout]:
    proxies = Sections(_select_timeout_sections(sections, ports))
    timeouts: set[IdleTimeout] = set()
    for section in proxies:
        if not section.is_http:
            timeouts.update(_list_applicable_timeouts(section, proxies))
    return sorted(timeouts)


def _select_timeout_sections(sections: Sequence[Section], ports: Collection[int]) -> list[Section]:
    """Return the AMQP proxies. If none is recognised, fall back to all proxies, and then to the defaults."""
    amqp_proxies = [section for section in find_amqp_sections(sections, ports) if section.kind in PROXIES]
    all_proxies = [section for section in sections if section.kind in PROXIES]
    defaults = [section for section in sections if section.kind == "defaults"]
    return amqp_proxies or all_proxies or defaults


def _list_applicable_timeouts(section: Section, proxies: Sections) -> Iterator[IdleTimeout]:
    """Yield the timeouts that apply to the connections of ``section``.

    ``timeout tunnel`` replaces the other two on an established TCP connection (HAProxy manual), unless it is 0.
    """
    backends = proxies.select_named_backends(list_backends(section))
    delegates_to_backends = section.side == "frontend" and bool(backends)
    server_side = backends if delegates_to_backends else [section]

    if all(_has_tunnel_timeout(proxy) for proxy in server_side):
        for proxy in server_side:
            yield from _read_timeouts(proxy, "tunnel")
    elif section.side == "frontend":
        yield from _read_timeouts(section, "client")
    elif section.side == "backend":
        yield from _read_timeouts(section, "server")
    else:
        yield from _read_timeouts(section, "client", "server")


def list_path_timeouts(path: Sequence[Section]) -> Iterator[IdleTimeout]:
    """Yield the timeouts that close an idle connection on a way of alternating frontends and backends."""
    for frontend, backend in zip(path[::2], path[1::2], strict=True):
        if _has_tunnel_timeout(backend):
            yield from _read_timeouts(backend, "tunnel")
        else:
            yield from _read_timeouts(frontend, "client")
            yield from _read_timeouts(backend, "server")


def _has_tunnel_timeout(section: Section) -> bool:
    directive = section.find_last("timeout", "tunnel")
    return directive is not None and parse_duration(get_word(directive.words, 2)) != 0


def _read_timeouts(section: Section, *names: str) -> Iterator[IdleTimeout]:
    """Yield those of the named timeouts that the section sets or inherits."""
    for name in names:
        directive = section.find_last("timeout", name)
        if directive is None:
            continue
        seconds = parse_duration(get_word(directive.words, 2))
        if seconds:  # 0 means no limit
            yield IdleTimeout(directive.number, name, seconds)
