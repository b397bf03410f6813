"""Sends the header of the PROXY protocol (version 1) to the endpoints that expect it.

The run lists them in ``ENDPOINTS_FILE``, so every program that connects from the same container treats them alike.
"""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from pathlib import Path

ENDPOINTS_FILE = "/run/rmqha/proxy-protocol.json"


def send_if_expected(wire: socket.socket) -> None:
    """Send the header on a new connection, before TLS or AMQP, if its peer is listed."""
    try:
        listed = json.loads(Path(ENDPOINTS_FILE).read_text(encoding="utf-8"))
    except (FileNotFoundError, ValueError):  # there is no list, or it is being replaced
        return
    source, source_port, *_ = wire.getsockname()
    target, port, *_ = wire.getpeername()
    if [target, port] in listed:
        wire.sendall(f"PROXY TCP4 {source} {target} {source_port} {port}\r\n".encode())


def connect(host: str, port: int, timeout: float) -> socket.socket:
    """Open a TCP connection, and send the header if the peer expects it."""
    wire = socket.create_connection((host, port), timeout=timeout)
    try:
        send_if_expected(wire)
    except OSError:
        wire.close()
        raise
    return wire


async def open_stream(
    host: str, port: int, tls: ssl.SSLContext | None
) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect like ``connect``, for asyncio. TLS begins after the header."""
    wire = socket.socket()
    try:
        wire.setblocking(False)
        await asyncio.get_running_loop().sock_connect(wire, (host, port))
        send_if_expected(wire)
    except BaseException:
        wire.close()
        raise
    return await asyncio.open_connection(sock=wire, ssl=tls, server_hostname=host if tls else None)
