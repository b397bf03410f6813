"""Carries TCP connections over one byte stream.

pytest holds one end; ``main`` is the other, inside the stack's network.
"""

from __future__ import annotations

import contextlib
import errno
import json
import queue
import socket
import struct
import sys
import threading
from collections.abc import Callable
from typing import Any

from ..amqp.proxy_header import connect

FRAME = struct.Struct("!IBI")
"""The connection's number, the kind of frame, and the size of its payload."""

# The kinds of frame
OPEN = 0  # asks for a connection; the payload is [host, port, timeout] as JSON
OPENED = 1  # answers OPEN; the payload is empty, or the name of an error
DATA = 2
CREDIT = 3  # allows the other end to send CREDIT_CHUNKS more chunks
CLOSE = 4

CHUNK = 65536  # bytes
WINDOW = 16
"""At most ``WINDOW`` chunks of a connection are in transit, so a peer that stops reading blocks the sender."""
CREDIT_CHUNKS = WINDOW // 2


class Channel:
    """One connection's frames. ``inbox`` receives its payloads, and None when the other end has closed."""

    def __init__(self, relay: Relay, number: int) -> None:
        self._relay = relay
        self.number = number
        self.inbox: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self.credit = threading.Semaphore(WINDOW)
        self.is_closed = False

    def carry(self, connection: socket.socket) -> None:
        """Copy data both ways until either side closes."""
        connection.settimeout(None)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        writer = threading.Thread(target=self._deliver, args=(connection,), daemon=True)
        writer.start()
        with connection:
            with contextlib.suppress(OSError):
                self._forward(connection)
            self.close()
            writer.join()

    def _forward(self, connection: socket.socket) -> None:
        """Send the socket's data to the other end, as far as there is credit."""
        while True:
            self.credit.acquire()
            if self.is_closed:
                return
            data = connection.recv(CHUNK)
            if not data:
                return
            self._relay.send(self.number, DATA, data)

    def _deliver(self, connection: socket.socket) -> None:
        """Write the other end's data to the socket, and grant credit for it."""
        with contextlib.suppress(OSError):
            chunks = iter(self.inbox.get, None)
            for count, data in enumerate(chunks, start=1):
                connection.sendall(data)
                if count % CREDIT_CHUNKS == 0:
                    self._relay.send(self.number, CREDIT)
        self.is_closed = True
        self.credit.release()  # wakes ``_forward``
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.inbox.put(None)
        was_open = self._relay.channels.pop(self.number, None) is not None
        if was_open:
            with contextlib.suppress(OSError):
                self._relay.send(self.number, CLOSE)


class Relay:
    """One end of the stream. ``read`` returns as many bytes as it is asked for, or fewer at the end of the stream."""

    def __init__(self, read: Callable[[int], bytes], write: Callable[[bytes], Any]) -> None:
        self._read = read
        self._write = write
        self._lock = threading.Lock()
        self.channels: dict[int, Channel] = {}

    def add_channel(self, number: int) -> Channel:
        channel = Channel(self, number)
        self.channels[number] = channel
        return channel

    def send(self, number: int, kind: int, payload: bytes = b"") -> None:
        with self._lock:
            self._write(FRAME.pack(number, kind, len(payload)) + payload)

    def serve(self, *, dials: bool = False) -> None:
        """Dispatch frames until the stream ends. Only the end that ``dials`` opens connections on request."""
        try:
            while True:
                header = self._read(FRAME.size)
                if len(header) != FRAME.size:
                    return
                number, kind, size = FRAME.unpack(header)
                payload = self._read(size)
                if kind == OPEN and dials:
                    channel = self.add_channel(number)
                    threading.Thread(target=self._dial, args=(channel, payload), daemon=True).start()
                else:
                    self._dispatch(number, kind, payload)
        finally:
            for channel in list(self.channels.values()):
                channel.inbox.put(None)

    def _dispatch(self, number: int, kind: int, payload: bytes) -> None:
        channel = self.channels.get(number)
        if channel is None:  # this end has closed it
            return
        if kind == CREDIT:
            channel.credit.release(CREDIT_CHUNKS)
        elif kind == CLOSE:
            self.channels.pop(number, None)
            channel.inbox.put(None)
        else:
            channel.inbox.put(payload)

    def _dial(self, channel: Channel, request: bytes) -> None:
        host, port, timeout = json.loads(request)
        try:
            connection = connect(host, port, timeout)
        except OSError as error:
            self.channels.pop(channel.number, None)
            # Error numbers differ between this system and pytest's, so send the name.
            error_name = errno.errorcode.get(error.errno or 0, "ETIMEDOUT")
            self.send(channel.number, OPENED, error_name.encode())
        else:
            self.send(channel.number, OPENED)
            channel.carry(connection)


def main() -> None:
    def write(frame: bytes) -> None:
        sys.stdout.buffer.write(frame)
        sys.stdout.buffer.flush()

    Relay(sys.stdin.buffer.read, write).serve(dials=True)


if __name__ == "__main__":
    main()
