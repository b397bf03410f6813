"""What all clients share: their thread, connection parameters and timeouts, and the recording of each attempt."""

from __future__ import annotations

import contextlib
import itertools
import socket
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import pika
from pika.adapters.utils.selector_ioloop_adapter import SelectorIOServicesAdapter

from ..meter import Meter
from . import proxy_header
from .tls import create_unverified_context

# All times are in seconds.
CONNECT = 3.0  # for the TCP connection
HANDSHAKE = 5.0  # for the entire attempt, including TLS and AMQP
LONGEST = 900.0  # a client ends by itself after this time
BACK_OFF = (0.2, 0.3, 0.5, 0.8, 1.0)
MAX_ERROR_LENGTH = 120

_START_OFFSETS = itertools.count()
_create_stream = SelectorIOServicesAdapter.create_streaming_connection


def _create_stream_after_header(
    self: Any, protocol_factory: Any, sock: socket.socket, *more: Any, **options: Any
) -> Any:
    with contextlib.suppress(OSError):  # pika notices the broken connection itself
        proxy_header.send_if_expected(sock)
    try:
        return _create_stream(self, protocol_factory, sock, *more, **options)
    except ValueError as error:  # the peer has reset the socket already. pika would let this end the client's thread
        return options["on_done"](pika.exceptions.AMQPConnectionError(error))


# pika has no hook between the TCP connection and the TLS or AMQP handshake.
SelectorIOServicesAdapter.create_streaming_connection = _create_stream_after_header  # type: ignore[method-assign]


@dataclass(frozen=True)
class ConnectionTarget:
    """Where a client connects. ``host`` is an address, or a comma-separated list of addresses that are tried in turn.

    ``direct`` is the port and TLS setting of the brokers themselves, if they differ from those of ``host``.
    """

    host: str
    port: int
    user: str
    password: str
    vhost: str
    heartbeat: int
    tls: bool = False
    direct: tuple[int, bool] | None = None
    lifetime: float = LONGEST
    """The seconds after which a client ends by itself, unless it has a limit of its own."""
    turns: Iterator[int] = field(default_factory=itertools.count, repr=False, compare=False)
    """Counts the attempts, to choose the next address."""

    def at(self, host: str | None) -> ConnectionTarget:
        """Return the target for one client. Each client starts at a different address than the previous one."""
        host = host or self.host
        turns = itertools.count(next(_START_OFFSETS))
        if host != self.host and self.direct:
            port, tls = self.direct
            return replace(self, host=host, port=port, tls=tls, turns=turns)
        return replace(self, host=host, turns=turns)

    def next(self) -> ConnectionTarget:
        """Return the target with the next address in turn."""
        hosts = self.host.split(",")
        return replace(self, host=hosts[next(self.turns) % len(hosts)])

    def each_address(self) -> Iterator[ConnectionTarget]:
        """Yield the target with each address once, from the next in turn, whatever other attempts do meanwhile."""
        hosts = list(dict.fromkeys(self.host.split(",")))
        first = next(self.turns)
        for offset in range(len(hosts)):
            if offset:
                next(self.turns)  # the client's next attempt begins after the address that served this one
            yield replace(self, host=hosts[(first + offset) % len(hosts)])

    @property
    def peer(self) -> str:
        return f"{self.host}:{self.port}"

    def build_default_parameters(self, name: str) -> pika.ConnectionParameters:
        """Return the parameters of an ordinary client: the broker's heartbeat, no keepalive, and pika's timeouts."""
        return pika.ConnectionParameters(
            host=self.host,
            port=self.port,
            virtual_host=self.vhost,
            ssl_options=pika.SSLOptions(create_unverified_context()) if self.tls else None,
            credentials=pika.PlainCredentials(self.user, self.password),
            client_properties={"connection_name": name},
        )

    def parameters(self, role: str, handshake: float = HANDSHAKE) -> pika.ConnectionParameters:
        """Return the parameters of a tuned client."""
        parameters = self.build_default_parameters(role)
        parameters.heartbeat = self.heartbeat
        parameters.socket_timeout = CONNECT
        parameters.stack_timeout = handshake
        parameters.tcp_options = {"TCP_KEEPIDLE": 20, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}
        return parameters


class Client(threading.Thread):
    """A client in a thread of its own. It runs until ``stop``, and for ``longest`` seconds at most."""

    def __init__(self, role: str, target: ConnectionTarget, longest: float | None = None) -> None:
        super().__init__(name=role, daemon=True)
        self.target = target
        self.stopping = threading.Event()
        self.time_limit = longest or target.lifetime
        self._deadline = time.monotonic() + self.time_limit

    def stop(self) -> None:
        self.stopping.set()

    def _should_run(self) -> bool:
        return not self.stopping.is_set() and time.monotonic() < self._deadline


@dataclass(frozen=True)
class Attempt:
    """A connection attempt that has ended, with either a ``connection`` or an ``error``."""

    began: float
    dialled_at: float
    """When it turned to ``peer``, which is later than ``began`` if other addresses of a list had failed."""
    ended: float
    peer: str
    connection: Any
    error: Exception | None

    def record(self, role: str, meter: Meter) -> None:
        meter.record_attempt(
            role,
            self.began,
            ok=self.error is None,
            error="" if self.error is None else format_error(self.error),
            peer=self.peer,
            dialled_at=self.dialled_at,
            ended=self.ended,
        )


def make_attempt(
    target: ConnectionTarget, role: str, open_connection: Callable[[Any], Any], handshake: float = HANDSHAKE
) -> Attempt:
    """Make one connection attempt. As in client libraries, one on a list of addresses fails only if all of them do."""
    began = dialled_at = time.monotonic()
    connection = None
    for endpoint in target.each_address():
        try:
            connection = open_connection(endpoint.parameters(role, handshake))
        except Exception as failure:
            error: Exception | None = failure
            dialled_at = time.monotonic()
        else:
            error = None
            break
    return Attempt(
        began=began,
        dialled_at=dialled_at,
        ended=time.monotonic(),
        peer=endpoint.peer,
        connection=connection,
        error=error,
    )


def open_blocking(target: ConnectionTarget, role: str, meter: Meter) -> pika.BlockingConnection:
    """Make one connection attempt and record it in the meter, even if it raises."""
    attempt = make_attempt(target, role, pika.BlockingConnection)
    attempt.record(role, meter)
    if attempt.error is not None:
        raise attempt.error
    connection: pika.BlockingConnection = attempt.connection
    return connection


def close_quietly(connection: pika.BlockingConnection) -> None:
    with contextlib.suppress(Exception):
        connection.close()


def format_error(error: BaseException) -> str:
    """Format an error as its class and text. pika's AMQPConnectionError has no text; its cause is in its arguments."""
    text = str(error) or ", ".join(map(repr, error.args))
    return f"{type(error).__name__} {text}".strip()[:MAX_ERROR_LENGTH]


def back_off(tries: int) -> float:
    """Return the seconds to wait after this many failed attempts in a row."""
    return BACK_OFF[min(tries, len(BACK_OFF) - 1)]
