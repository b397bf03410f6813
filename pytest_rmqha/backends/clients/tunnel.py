"""Reaches the stack through the standard streams of a relay inside it, so this machine needs no route to it."""

from __future__ import annotations

import contextlib
import errno
import itertools
import json
import os
import queue
import socket
import threading
import weakref

from pytest_rmqha.backends.clients.frames import STDERR, FramedSocket, receive_frame
from pytest_rmqha.client.helpers.relay import OPEN, Channel, Relay
from pytest_rmqha.errors import ToolFailed

COMMAND = ("python3", "-m", "rmqha_client.helpers.relay")
LOOPBACK = "127.0.0.1"
PATIENCE = 15.0
"""The seconds that the relay may take beyond a connection's own time-out, and that a caller may take to connect."""
CONNECTED = b""
"""The relay's answer when it has connected. Otherwise it sends the name of an error, such as ``ECONNREFUSED``."""
KEPT_ERROR_BYTES = 300


class Tunnel:
    """The local end of the relay. ``connection`` carries the standard streams of ``COMMAND``."""

    def __init__(self, connection: FramedSocket) -> None:
        self._close_stream = weakref.finalize(self, connection.close)
        self._socket = connection
        self._socket.settimeout(None)
        self._output = bytearray()
        self._errors = bytearray()
        self._channel_numbers = itertools.count(1)
        self._relay = Relay(self._read, self._socket.sendall)
        self._reader = threading.Thread(target=self._serve, name="rmqha-tunnel", daemon=True)
        self._reader.start()

    def locate(self, host: str, port: int, timeout: float) -> tuple[str, int]:
        """Connect inside the stack, and return a loopback address at which one caller can use that connection."""
        channel = self._open(host, port, timeout)
        listener = socket.create_server((LOOPBACK, 0))
        listener.settimeout(PATIENCE)
        address = LOOPBACK, listener.getsockname()[1]
        threading.Thread(target=_accept_once, args=(listener, channel), daemon=True).start()
        return address

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._reader.join(timeout=2)
        with contextlib.suppress(OSError):
            self._close_stream()

    def _open(self, host: str, port: int, timeout: float) -> Channel:
        channel = self._relay.add_channel(next(self._channel_numbers))
        outcome = self._request_connection(channel, host, port, timeout)
        if outcome == CONNECTED:
            return channel
        channel.close()
        if outcome is None:
            reason = self._errors.decode(errors="replace").strip() or "it does not respond"
            raise ToolFailed(f"the tunnel into the stack's network has failed: {reason}")
        error_number = getattr(errno, outcome.decode(), errno.EHOSTUNREACH)
        raise OSError(error_number, os.strerror(error_number))

    def _request_connection(self, channel: Channel, host: str, port: int, timeout: float) -> bytes | None:
        """Ask the relay to connect. Return its answer, or None if it is gone or does not respond."""
        if not self._reader.is_alive():
            return None
        try:
            self._relay.send(channel.number, OPEN, json.dumps([host, port, timeout]).encode())
            return channel.inbox.get(timeout=timeout + PATIENCE)
        except (OSError, queue.Empty):
            return None

    def _serve(self) -> None:
        with contextlib.suppress(OSError, EOFError):
            self._relay.serve()

    def _read(self, size: int) -> bytes:
        while len(self._output) < size:
            stream_number, payload = receive_frame(self._socket)
            if stream_number == STDERR:
                self._errors.extend(payload)
                del self._errors[:-KEPT_ERROR_BYTES]
            else:
                self._output.extend(payload)
        data = bytes(self._output[:size])
        del self._output[:size]
        return data


def _accept_once(listener: socket.socket, channel: Channel) -> None:
    try:
        with listener:
            connection, _ = listener.accept()
    except OSError:
        channel.close()
    else:
        channel.carry(connection)
