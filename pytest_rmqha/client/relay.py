"""Carries TCP connections over one byte stream. pytest holds one end; ``main`` is the other, inside the stack's network."""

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

from .proxy_header import connect

FRAME = struct.Struct("!IBI")
"""The connection's number, the kind of frame, and the size of its payload."""
OPEN, OPENED, DATA, CREDIT, CLOSE = range(5)
CHUNK, WINDOW = 65536, 16
"""At most ``WINDOW`` chunks of a connection are in transit, so a peer that stops reading blocks the sender."""


class Channel:
    """One connection's frames. ``inbox`` receives its payloads, and None when the other end has closed."""

    def __init__(self, relay: Relay, number: int) -> None:
        self._relay, self.number = relay, number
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
                while self.credit.acquire() and not self.is_closed and (data := connection.recv(CHUNK)):
                    self._relay.send(self.number, DATA, data)
            self.close()
            writer.join()

    def _deliver(self, connection: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for count, data in enumerate(iter(self.inbox.get, None), 1):
                connection.sendall(data)
                if count % (WINDOW // 2) == 0:
                    self._relay.send(self.number, CREDIT)
        self.is_closed = True
        self.credit.release()
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self.inbox.put(None)
        if self._relay.channels.pop(self.number, None) is not None:
            with contextlib.suppress(OSError):
                self._relay.send(self.number, CLOSE)


class Relay:
    """One end of the stream. ``read`` returns as many bytes as it is asked for, or fewer at the end of the stream."""

    def __init__(self, read: Callable[[int], bytes], write: Callable[[bytes], Any]) -> None:
        self._read, self._write, self._lock = read, write, threading.Lock()
        self.channels: dict[int, Channel] = {}

    def add_channel(self, number: int) -> Channel:
        channel = self.channels[number] = Channel(self, number)
        return channel

    def send(self, number: int, kind: int, payload: bytes = b"") -> None:
        with self._lock:
            self._write(FRAME.pack(number, kind, len(payload)) + payload)

    def serve(self, *, dials: bool = False) -> None:
        """Dispatch frames until the stream ends. Only the end that ``dials`` opens connections on request."""
        try:
            while len(head := self._read(FRAME.size)) == FRAME.size:
                number, kind, size = FRAME.unpack(head)
                payload = self._read(size)
                if kind == OPEN and dials:
                    threading.Thread(target=self._dial, args=(self.add_channel(number), payload), daemon=True).start()
                elif (channel := self.channels.get(number)) is None:
                    continue
                elif kind == CREDIT:
                    channel.credit.release(WINDOW // 2)
                elif kind == CLOSE:
                    self.channels.pop(number, None)
                    channel.inbox.put(None)
                else:
                    channel.inbox.put(payload)
        finally:
            for channel in list(self.channels.values()):
                channel.inbox.put(None)

    def _dial(self, channel: Channel, request: bytes) -> None:
        host, port, timeout = json.loads(request)
        try:
            connection = connect(host, port, timeout)
        except OSError as error:
            self.channels.pop(channel.number, None)
            # Error numbers differ between this system and pytest's, so send the name.
            self.send(channel.number, OPENED, errno.errorcode.get(error.errno or 0, "ETIMEDOUT").encode())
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
