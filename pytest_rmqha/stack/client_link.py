"""The link between a client in the pytest process and the entry point, with a proxy for each of its addresses."""

from __future__ import annotations

import socket
import threading
from collections.abc import Mapping
from dataclasses import dataclass, field

from pytest_rmqha.base import dialling
from pytest_rmqha.base.clock import now
from pytest_rmqha.base.dialling import Address, ForwardingPath
from pytest_rmqha.client.amqp.tls import create_unverified_context
from pytest_rmqha.model.protocols import LinkProxies
from pytest_rmqha.stack.links import SILENT, ProxiedPath


@dataclass(frozen=True)
class ClientLink(ProxiedPath):
    """The path of every connection to ``rmq_amqp_url``, through Toxiproxy."""

    routes: Mapping[Address, Address]
    """The address of the proxy, for each address of the entry point."""
    proxies: tuple[str, ...]
    server: LinkProxies = field(compare=False)
    has_tls: bool = False
    title: str = "the client's link"
    url_name: str = "rmq_amqp_url"
    """What messages call the URL that leads through this link."""
    _was_used: threading.Event = field(default_factory=threading.Event, init=False)
    _passes_closes: threading.Event = field(default_factory=threading.Event, init=False)

    def __post_init__(self) -> None:
        self._passes_closes.set()

    def __repr__(self) -> str:
        return "<ClientLink>"

    def __str__(self) -> str:
        return self.title

    @property
    def route(self) -> ForwardingPath:
        """Return the way for the client's connections. Toxiproxy itself would pass a close through a silent cut."""
        return ForwardingPath(connect=self._connect_client, delay_close=self._passes_closes.wait)

    @property
    def was_used(self) -> bool:
        """Return whether the client has connected. The probes do not count."""
        return self._was_used.is_set()

    def _connect_client(self, host: str, port: int, timeout: float) -> socket.socket:
        self._was_used.set()
        return self._connect(host, port, timeout)

    def _connect(self, host: str, port: int, timeout: float) -> socket.socket:
        """Connect to an address of the entry point through its proxy."""
        # The proxy accepts every connection, so only a direct attempt shows that the next address must be tried.
        dialling.connect(host, port, timeout).close()
        return dialling.connect(*self.routes[host, port], timeout)

    def time_greeting(self, timeout: float) -> float | None:
        """Return the seconds until a broker greets a new connection on the link, or None if none does in time."""
        for host, port in self.routes:
            try:
                with self._connect(host, port, timeout) as connection:
                    began = now()
                    if self._is_greeted(connection):
                        return now() - began
            except OSError:
                continue
        return None

    def _is_greeted(self, connection: socket.socket) -> bool:
        if not self.has_tls:
            return dialling.is_greeted(connection)
        with create_unverified_context().wrap_socket(connection) as encrypted:
            return dialling.is_greeted(encrypted)

    def swallow(self) -> None:
        self._passes_closes.clear()
        super().swallow()

    def end_silence(self) -> None:
        self._passes_closes.set()
        self.remove_toxics(SILENT)

    def close(self) -> None:
        """Close all connections, and refuse new ones. Unlike a cut between brokers, this keeps the toxics."""
        for proxy in self.proxies:
            self.server.enable(proxy, False)

    def remove(self) -> None:
        """Delete the proxies, which closes the connections that are left."""
        self._passes_closes.set()
        for proxy in self.proxies:
            self.server.delete(proxy)
