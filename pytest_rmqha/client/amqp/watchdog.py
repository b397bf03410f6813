"""Ends a connection whose peer is gone, so that a lost reset does not leave a client waiting for its longer timeouts.

A slow, blocked or frozen peer is never cut off here, because its kernel still acknowledges. TCP_USER_TIMEOUT cannot
make that distinction: it also expires while a peer that has stopped reading keeps its window closed.
"""

from __future__ import annotations

import contextlib
import math
import socket
import struct
import threading
import time
from typing import Any, NamedTuple

from pika.exceptions import AMQPHeartbeatTimeout

from ..events import ClientEventKind
from ..meter import Meter
from ..wire import event

DEAD_PATH = 3.0
"""Seconds without a TCP acknowledgement, despite retransmissions or keepalive probes, after which the peer is gone."""
MIN_UNANSWERED = 2
"""How many retransmissions or probes must be unanswered. The answer to a single one may be on its way."""
LAST_ANSWER = 0.5
"""Seconds in which the broker may answer the close of a connection that the client has given up."""
POLL_INTERVAL = 0.25
KEEPALIVE = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 9}
"""A probe each second, which also draws a reset from the VIP's new holder.

``DEAD_PATH`` expires before the count does.
"""
TCP_INFO = struct.Struct("=2xBB48xII")  # retransmits, probes, last_data_recv and last_ack_recv (ms) of Linux's tcp_info
RESET_ON_CLOSE = struct.pack("ii", 1, 0)  # SO_LINGER: enabled, for 0 s


class TcpState(NamedTuple):
    """The kernel's view of a connection. ``unanswered`` counts retransmissions and keepalive probes."""

    unanswered: int
    seconds_since_data: float
    seconds_since_ack: float


class Watchdog(threading.Thread):
    """Watches an open pika connection until ``stop``, and tells the meter since when the peer was silent.

    A client that does not reconnect has no use for an early end: without ``is_armed``, its connection is left alone.
    """

    def __init__(self, connection: Any, role: str, meter: Meter, is_armed: bool = True) -> None:
        super().__init__(name=f"{role}.watchdog", daemon=True)
        self._role = role
        self._meter = meter
        self._stopping = threading.Event()
        self._deadline = math.inf
        self._heard_at = time.monotonic()
        transport = getattr(connection, "_impl", connection)._transport  # pika does not expose its socket
        self._socket: Any = transport._sock if transport else None  # None if the connection is already closed
        if is_armed and self._socket:
            self.start()

    def run(self) -> None:
        with contextlib.suppress(OSError):  # pika has closed the socket
            self._enable_keepalive()
            self._watch()

    def _enable_keepalive(self) -> None:
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in KEEPALIVE.items():
            self._socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)

    def _watch(self) -> None:
        while not self._stopping.wait(POLL_INTERVAL):
            now = time.monotonic()
            state = read_tcp_state(self._socket)
            self._heard_at = now - state.seconds_since_data
            if state.unanswered >= MIN_UNANSWERED and state.seconds_since_ack >= DEAD_PATH:
                event(ClientEventKind.PATH_TIMEOUT, self._role)
                self._abort(silent_since=now - state.seconds_since_ack)
                return
            if now >= self._deadline:
                self._abort(silent_since=self._heard_at)
                return

    def _abort(self, silent_since: float) -> None:
        """Wake the client, and discard unsent data, which would otherwise arrive after that of the next connection."""
        self._meter.record_timer_wait(self._role, silent_since)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        # SSLSocket's own method would unwrap the socket under the reader.
        socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def give_up(self) -> None:
        """Abort the connection unless it closes within ``LAST_ANSWER`` seconds."""
        self._deadline = time.monotonic() + LAST_ANSWER

    def stop(self, error: BaseException | None = None) -> None:
        """Stop watching a connection that has ended, with ``error`` if it failed."""
        self._stopping.set()
        silent_since = self._heard_at if isinstance(error, AMQPHeartbeatTimeout) else time.monotonic()
        self._meter.record_timer_wait(self._role, silent_since)


def read_tcp_state(connection: socket.socket) -> TcpState:
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
    retransmits, probes, ms_since_data, ms_since_ack = TCP_INFO.unpack(info)
    return TcpState(retransmits + probes, ms_since_data / 1000, ms_since_ack / 1000)
