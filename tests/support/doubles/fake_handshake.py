"""A loopback server that performs the AMQP handshake."""

from __future__ import annotations

import socket
import ssl
import struct
import threading
from typing import Any

from pytest_rmqha.client.amqp import patience

OPEN = 40


def make_frame(method: int, arguments: bytes) -> bytes:
    payload = struct.pack(">HH", 10, method) + arguments
    return struct.pack(">BHI", 1, 0, len(payload)) + payload + b"\xce"


class HandshakeBroker(threading.Thread):
    """A broker that only performs the handshake. ``closes`` selects the method that it replaces with a close."""

    def __init__(self, heartbeat: int = 20, closes_before: int = 0, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(daemon=True)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.heartbeat, self.closes_before = heartbeat, closes_before
        self.heard, self.tls = b"", tls
        self.start()

    def run(self) -> None:
        wire, _ = self.listener.accept()
        wire = self.tls.wrap_socket(wire, server_side=True) if self.tls else wire
        with wire:
            for method, arguments in (
                (patience.START, b""),
                (patience.TUNE, struct.pack(">HIH", 2047, 131072, self.heartbeat)),
                (patience.OPEN_OK, b"\0"),
            ):
                self.heard += wire.recv(4096)
                if method == patience.OPEN_OK and OPEN not in self.heard:
                    self.heard += wire.recv(4096)
                if method == self.closes_before:
                    wire.sendall(make_frame(50, struct.pack(">H", 403) + b"\x0eACCESS_REFUSED"))
                    return
                wire.sendall(make_frame(method, arguments))

    def asked(self, **more: Any) -> dict[str, Any]:
        return {"host": "127.0.0.1", "port": self.port, "user": "u", "password": "p", "vhost": "v", **more}
