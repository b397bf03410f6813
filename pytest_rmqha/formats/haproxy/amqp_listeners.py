"""Lists the ways in which an HAProxy takes AMQP clients to the brokers."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from pytest_rmqha.formats.haproxy.binds import iter_paths, list_bind_lines, name_serving_backends
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.parser import Section, index_sections, list_backends, mentions_port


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
    """Return the listeners, the tested ones first. The test clients connect to ``entry``, or anywhere if it is None."""
    listeners = []
    for frontend in dict.fromkeys(bind.section for bind in list_bind_lines(sections)):
        for path in iter_paths(frontend, sections):
            hops = list(zip(path[::2], path[1::2], strict=True))
            addresses = [[server.address] for server in path[-1].servers]
            if mentions_port(addresses, broker_ports) and all(_is_in_use(*hop, sections) for hop in hops):
                is_served = all(backend.name in name_serving_backends(start, client) for start, backend in hops)
                listeners.append(AmqpListener(path, is_tested=is_served and entry in (None, frontend)))
    return sorted(listeners, key=lambda listener: not listener.is_tested)


def _is_in_use(frontend: Section, backend: Section, sections: Sequence[Section]) -> bool:
    """Return whether the frontend is meant to send AMQP clients to the backend."""
    if backend.is_disabled:
        return False
    if backend is frontend:
        return frontend.side == "listen"
    if backend.name in list_backends(frontend):
        return True
    # The name is computed, perhaps for other services. It counts if nothing else gives the backend its clients.
    has_other_clients = backend.is_frontend or backend.name in index_sections(sections).used_backend_names
    return not has_other_clients and not frontend.is_http
