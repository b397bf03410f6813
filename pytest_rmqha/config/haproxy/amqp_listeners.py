"""Lists the ways in which an HAProxy takes AMQP clients to the brokers."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from pytest_rmqha.config.haproxy.binds import find_link, list_bind_lines, list_serving_backends
from pytest_rmqha.config.haproxy.conditions import ClientTraits
from pytest_rmqha.config.haproxy.parser import Section, list_backends, mentions_port


class AmqpListener(NamedTuple):
    """A frontend, one backend of brokers behind it, and any proxies between them. A ``listen`` section may be both."""

    proxies: tuple[Section, ...]
    is_tested: bool  # the test clients may take this way

    @property
    def backend(self) -> Section:
        return self.proxies[-1]


def list_amqp_listeners(
    sections: Sequence[Section], broker_ports: Collection[int], entry: Section | None, client: ClientTraits
) -> list[AmqpListener]:
    """Return the listeners, the tested ones first. The test clients connect to ``entry``, or anywhere if it is None.

    A backend that only a computed name can select is left out, because it may have no clients.
    """
    listeners = []
    for frontend in dict.fromkeys(bind.section for bind in list_bind_lines(sections)):
        start = AmqpListener(proxies=(), is_tested=entry is None or frontend is entry)
        for listener in _follow(start, frontend, sections, client):
            addresses = [[server.address] for server in listener.backend.servers]
            if mentions_port(addresses, broker_ports):
                listeners.append(listener)
    return sorted(listeners, key=lambda listener: not listener.is_tested)


def _follow(
    so_far: AmqpListener, frontend: Section, sections: Sequence[Section], client: ClientTraits
) -> Iterator[AmqpListener]:
    """Continue through a frontend to each section that has servers outside HAProxy."""
    names = list_backends(frontend)
    backends = [section for section in sections if section.is_backend and section.name in names]
    if frontend.side == "listen":
        backends.append(frontend)
    serving = list_serving_backends(frontend, sections, client)
    unvisited = [section for section in sections if section is not frontend]  # prevents endless loops

    for backend in backends:
        if backend.is_disabled:
            continue
        listener = AmqpListener((*so_far.proxies, frontend, backend), so_far.is_tested and backend in serving)
        links = [find_link(server.address, unvisited) for server in backend.servers]
        if None in links:
            yield listener
        for inner_frontend in dict.fromkeys(link.section for link in links if link):
            yield from _follow(listener, inner_frontend, unvisited, client)
