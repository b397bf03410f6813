"""Opens TCP connections from this process to the stack.

While a stack exists, every connection goes through a tunnel into its network. The addresses of a deployment may belong to
production hosts, so the machine's own network is never used for them, not even after the tunnel has closed.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from pytest_rmqha.clock import now
from pytest_rmqha.errors import ToolFailed

AMQP_HEADER = b"AMQP\x00\x00\x09\x01"
Address = tuple[str, int]
Locate = Callable[[str, int, float], Address]


@dataclass
class _Routing:
    tunnel: Locate | None = None
    sealed: set[str] = field(default_factory=set)


_routing = _Routing()


def use_tunnel(tunnel: Locate | None) -> None:
    _routing.tunnel = tunnel


def seal(addresses: Iterable[str]) -> None:
    """Make any direct connection to these addresses fail for the rest of this process, whichever library attempts it."""
    if not _routing.sealed:
        sys.addaudithook(_refuse_direct_connection)
    _routing.sealed.update(addresses)


def _refuse_direct_connection(event: str, arguments: tuple[object, ...]) -> None:
    if event not in ("socket.connect", "socket.sendto"):
        return
    target = arguments[1]
    if isinstance(target, tuple) and target[0] in _routing.sealed:
        raise ToolFailed(
            f"{target[0]} belongs to the sealed stack, and may be a real host on this machine's network. Connect through "
            "the fixture rmq_amqp_url or pytest_rmqha.dialling"
        )


def locate(host: str, port: int, timeout: float) -> Address:
    """Return the address at which a library reaches ``host`` for one connection.

    Raise OSError if the stack refuses or does not answer, and ToolFailed if the tunnel itself fails: that must not be
    mistaken for the effect of a fault.
    """
    return (host, port) if _routing.tunnel is None else _routing.tunnel(host, port, timeout)


def connect(host: str, port: int, timeout: float) -> socket.socket:
    return socket.create_connection(locate(host, port, timeout), timeout=timeout)


def probe(host: str, port: int, timeout: float = 1.0) -> str:
    """Return "open", "refused" (the host is up) or "silent"."""
    try:
        connect(host, port, timeout).close()
    except ConnectionRefusedError:
        return "refused"
    except OSError:
        return "silent"
    return "open"


def time_greeting(host: str, port: int, timeout: float) -> float | None:
    """Return the seconds until a broker answers the AMQP header, or None if none does in time."""
    begun = now()
    try:
        with connect(host, port, timeout) as wire:
            wire.sendall(AMQP_HEADER)
            return now() - begun if wire.recv(1) == b"\x01" else None
    except OSError:
        return None
