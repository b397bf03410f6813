"""Hides the peculiarities of the streams and raw sockets that docker-py returns."""

from __future__ import annotations

import contextlib
import socket
from typing import Any


class AttachedSocket:
    """A raw socket of docker-py, as a ``FramedSocket``.

    Depending on the transport, ``raw`` is either a socket, or a read-only ``SocketIO`` that wraps one.
    """

    def __init__(self, raw: Any) -> None:
        self._raw = raw
        self._socket: socket.socket = getattr(raw, "_sock", raw)

    def recv(self, size: int) -> bytes:
        return self._socket.recv(size)

    def sendall(self, data: bytes) -> None:
        self._socket.sendall(data)

    def settimeout(self, seconds: float | None) -> None:
        self._socket.settimeout(seconds)

    def shutdown(self, how: int) -> None:
        self._socket.shutdown(how)

    def close(self) -> None:
        close_stream(self._raw)


def close_stream(stream: Any) -> None:
    """Close a stream or raw socket of docker-py, and the HTTP response that it belongs to.

    docker-py leaves the response open, in a reference cycle with its socket. If the socket is closed or collected
    first, the response's finaliser fails, which Python reports from 3.13. This waits for a thread that reads the
    response.
    """
    response = getattr(stream, "_response", None)
    if response is not None:
        with contextlib.suppress(OSError, ValueError):
            response.close()
    with contextlib.suppress(Exception):  # docker-py fails in several ways on a stream that has ended
        stream.close()
