"""Opens TCP connections from this process to the stack.

While a stack exists, every connection goes through a tunnel into its network. The addresses of a deployment may belong
to production hosts, so the machine's own network is never used for them, not even after the tunnel has closed.
"""

from __future__ import annotations

import contextlib
import socket
import socketserver
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache

from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import ToolFailed

AMQP_HEADER = b"AMQP\x00\x00\x09\x01"
METHOD_FRAME = b"\x01"
"""The first byte of a broker's answer to ``AMQP_HEADER``."""
CHUNK_SIZE = 65536

Address = tuple[str, int]
Locate = Callable[[str, int, float], Address]


class PortState(StrEnum):
    """The result of an attempt to connect to a port."""

    OPEN = "open"
    REFUSED = "refused"
    """The host is up, but nothing listens on the port."""
    SILENT = "silent"
    """The attempt timed out, or the host is unreachable."""
    UNKNOWN = "unknown"
    """There was no host from which to make an attempt. ``probe`` never returns this."""


@dataclass
class _Routing:
    """The current tunnel of this process, and the addresses that it must not connect to directly."""

    tunnel: Locate | None = None
    sealed: set[str] = field(default_factory=set)
    with_proxy_header: frozenset[Address] = frozenset()


_routing = _Routing()


def use_tunnel(tunnel: Locate | None) -> None:
    """ForwardingPath all later connections through the tunnel. None removes it."""
    _routing.tunnel = tunnel


def record_proxy_endpoints(endpoints: Iterable[Address]) -> None:
    """Record the endpoints to which the tunnel's relay sends a PROXY header."""
    _routing.with_proxy_header = frozenset(endpoints)


def adds_proxy_header(host: str, port: int) -> bool:
    """Return whether a connection to this endpoint gets its PROXY header on the way, and must not send another."""
    return _routing.tunnel is not None and (host, port) in _routing.with_proxy_header


def seal(addresses: Iterable[str]) -> None:
    """Make any direct connection to these addresses fail for the rest of this process, in every library."""
    _watch_connections()
    _routing.sealed.update(addresses)


@cache  # a hook cannot be removed, and each one slows down the whole interpreter
def _watch_connections() -> None:
    sys.addaudithook(_refuse_direct_connection)


def _refuse_direct_connection(event: str, arguments: tuple[object, ...]) -> None:
    if event not in ("socket.connect", "socket.sendto"):
        return
    target = arguments[1]
    if isinstance(target, tuple) and target[0] in _routing.sealed:
        raise ToolFailed(
            f"{target[0]} belongs to the sealed stack, and may be a real host on this machine's network. "
            "Connect through the fixture rmq_amqp_url or pytest_rmqha.base.dialling"
        )


def locate(host: str, port: int, timeout: float) -> Address:
    """Return the address at which a library reaches ``host`` for one connection.

    Raise OSError if the stack refuses or does not answer, and ToolFailed if the tunnel itself fails: that must not be
    mistaken for the effect of a fault.
    """
    if _routing.tunnel is None:
        return host, port
    return _routing.tunnel(host, port, timeout)


def connect(host: str, port: int, timeout: float) -> socket.socket:
    return socket.create_connection(locate(host, port, timeout), timeout=timeout)


@dataclass(frozen=True)
class ForwardingPath:
    """The way that forwarded connections take. By default, it is the direct one."""

    connect: Callable[[str, int, float], socket.socket] = connect
    delay_close: Callable[[], object] = lambda: None
    """Returns when one side may learn that the other has closed the connection."""


@contextlib.contextmanager
def forwarding(hosts: Sequence[str], port: int, route: ForwardingPath | None = None) -> Iterator[Address]:
    """Listen on a loopback address, and join each connection to the first of the hosts that accepts one."""
    way = route or ForwardingPath()

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            for host in hosts:
                with contextlib.suppress(OSError, ToolFailed), way.connect(host, port, 3) as remote:
                    remote.settimeout(None)
                    threading.Thread(target=_copy, args=(remote, self.request, way), daemon=True).start()
                    _copy(self.request, remote, way)
                    return

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield "127.0.0.1", server.server_address[1]
        finally:
            server.shutdown()


def _copy(source: socket.socket, target: socket.socket, route: ForwardingPath) -> None:
    with contextlib.suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(CHUNK_SIZE):
            target.sendall(data)
    route.delay_close()
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def probe(host: str, port: int, timeout: float = 1.0) -> PortState:
    """Try to connect to the port, and return whether it is open, refuses connections or is silent."""
    try:
        connect(host, port, timeout).close()
    except ConnectionRefusedError:
        return PortState.REFUSED
    except OSError:
        return PortState.SILENT
    return PortState.OPEN


def time_greeting(host: str, port: int, timeout: float) -> float | None:
    """Return the seconds until a broker answers the AMQP header, or None if none does in time."""
    started_at = now()
    try:
        with connect(host, port, timeout) as connection:
            return now() - started_at if is_greeted(connection) else None
    except OSError:
        return None


def is_greeted(connection: socket.socket) -> bool:
    """Send the AMQP header, and return whether a broker answers it."""
    connection.sendall(AMQP_HEADER)
    return connection.recv(1) == METHOD_FRAME
