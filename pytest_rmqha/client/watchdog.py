"""Ends a connection whose peer is gone, so that a lost reset does not leave a client waiting for its longer timeouts.

A slow, blocked or frozen peer is never cut off here, because its kernel still acknowledges. TCP_USER_TIMEOUT cannot make
that distinction: it also expires while a peer that has stopped reading keeps its window closed.
"""

from __future__ import annotations

import contextlib
import math
import socket
import struct
import threading
import time
from typing import Any

from pika.exceptions import AMQPHeartbeatTimeout

from .meter import Meter
from .wire import event

DEAD_PATH = 3.0
"""Seconds without a TCP acknowledgement, despite retransmissions or keepalive probes, after which the peer is gone."""
LAST_ANSWER = 0.5
"""Seconds in which the broker may answer the close of a connection that the client has given up."""
POLL_INTERVAL = 0.25
KEEPALIVE = {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 9}
"""A probe each second, which also draws a reset from the VIP's new holder. ``DEAD_PATH`` expires before the count does."""
TCP_INFO = struct.Struct("=2xBB48xII")  # retransmits, probes, last_data_recv and last_ack_recv (ms) of Linux's tcp_info


class Watchdog(threading.Thread):
    """Watches an open pika connection until ``stop``, and tells the meter since when the client waited for a silent peer.

    A client that does not reconnect has no use for an early end: without ``is_armed``, its connection is left alone.
    """

    def __init__(self, connection: Any, role: str, meter: Meter, is_armed: bool = True) -> None:
        super().__init__(name=f"{role}.watchdog", daemon=True)
        self._role, self._meter = role, meter
        self._stopping = threading.Event()
        self._deadline, self._heard_at = math.inf, time.monotonic()
        transport = getattr(connection, "_impl", connection)._transport  # pika does not expose its socket
        self._socket: socket.socket = transport and transport._sock
        if is_armed and self._socket:
            self.start()

    def run(self) -> None:
        with contextlib.suppress(OSError):  # pika has closed the socket
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for option, value in KEEPALIVE.items():
                self._socket.setsockopt(socket.IPPROTO_TCP, getattr(socket, option), value)
            while not self._stopping.wait(POLL_INTERVAL):
                now = time.monotonic()
                repeats, since_data, since_ack = read_tcp_state(self._socket)
                self._heard_at = now - since_data
                is_dead = repeats >= 2 and since_ack >= DEAD_PATH  # the answer to a single probe may be on its way
                if is_dead:
                    event("path_timeout", self._role)
                if is_dead or now >= self._deadline:
                    self._abort(now - since_ack if is_dead else self._heard_at)
                    return

    def _abort(self, silent_since: float) -> None:
        """Wake the client, and discard unsent data, which would otherwise arrive after that of the next connection."""
        self._meter.waited(self._role, silent_since)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        socket.socket.shutdown(
            self._socket, socket.SHUT_RDWR
        )  # SSLSocket's own method would unwrap it under the reader

    def give_up(self) -> None:
        """Abort the connection unless it closes within ``LAST_ANSWER`` seconds."""
        self._deadline = time.monotonic() + LAST_ANSWER

    def stop(self, error: BaseException | None = None) -> None:
        """Stop watching a connection that has ended, with ``error`` if it failed."""
        self._stopping.set()
        self._meter.waited(self._role, self._heard_at if isinstance(error, AMQPHeartbeatTimeout) else time.monotonic())


def read_tcp_state(wire: socket.socket) -> tuple[int, float, float]:
    """Return the unanswered retransmissions and probes, and the seconds since the last data and acknowledgement."""
    retransmits, probes, data, ack = TCP_INFO.unpack(
        wire.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
    )
    return retransmits + probes, data / 1000, ack / 1000
