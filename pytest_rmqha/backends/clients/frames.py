"""Reads the output streams of a remote process from a single socket.

Output arrives in frames, each with a header that names its stream. Input is sent without frames. This is the format of
Docker's attach endpoint, and the servers' back end produces it too.
"""

from __future__ import annotations

import struct
from typing import Protocol

FRAME_HEADER = struct.Struct(">BxxxL")  # the stream's number, three bytes of padding, and the payload's size
STDOUT = 1
STDERR = 2


class FramedSocket(Protocol):
    """A socket that carries the standard streams of a process. The methods are those of ``socket.socket``."""

    def recv(self, size: int, /) -> bytes: ...

    def sendall(self, data: bytes, /) -> None: ...

    def settimeout(self, seconds: float | None, /) -> None: ...

    def shutdown(self, how: int, /) -> None: ...

    def close(self) -> None: ...


def receive_frame(connection: FramedSocket) -> tuple[int, bytes]:
    """Return the stream number and payload of the next frame. Raise EOFError if the socket has closed."""
    header = _receive_exactly(connection, FRAME_HEADER.size)
    stream_number, size = FRAME_HEADER.unpack(header)
    return stream_number, _receive_exactly(connection, size)


def _receive_exactly(connection: FramedSocket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        if not part:
            raise EOFError
        data += part
    return data
