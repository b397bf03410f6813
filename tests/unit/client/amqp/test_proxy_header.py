"""The first bytes that each kind of client sends to a loopback server."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from pytest_rmqha.client.amqp import proxy_header
from pytest_rmqha.client.amqp.connection import ConnectionTarget, open_blocking
from pytest_rmqha.client.meter import Meter
from tests.support.waits import WAIT_TIMEOUT

HOST = "127.0.0.1"


def by_pika(port, tls=False):
    with contextlib.suppress(Exception):  # the server hangs up
        open_blocking(ConnectionTarget(HOST, port, "u", "p", "/", 20, tls), "role", Meter())


def by_socket(port):
    with proxy_header.connect(HOST, port, WAIT_TIMEOUT) as wire:
        wire.sendall(b"AMQP")


def by_stream(port):
    async def send():
        _, writer = await proxy_header.open_stream(HOST, port, None)
        writer.write(b"AMQP")
        writer.close()
        await writer.wait_closed()

    asyncio.run(send())


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("is_listed", [True, False])
@pytest.mark.parametrize(
    ("connect", "greeting"),
    [(by_pika, b"AMQP"), (lambda port: by_pika(port, True), b"\x16\x03"), (by_socket, b"AMQP"), (by_stream, b"AMQP")],
)
def test_header_precedes_the_handshake_only_at_listed_endpoints(connect, greeting, is_listed, tmp_path, monkeypatch):
    with socket.create_server((HOST, 0)) as server, ThreadPoolExecutor(1) as pool:
        server.settimeout(WAIT_TIMEOUT)
        port = server.getsockname()[1]
        (tmp_path / "list").write_text(json.dumps([[HOST, port if is_listed else port + 1]]))
        monkeypatch.setattr(proxy_header, "ENDPOINTS_FILE", tmp_path / "list")
        connecting = pool.submit(connect, port)
        accepted, (_, source_port) = server.accept()
        accepted.settimeout(WAIT_TIMEOUT)
        expected = f"PROXY TCP4 {HOST} {HOST} {source_port} {port}\r\n".encode() * is_listed + greeting
        with accepted, accepted.makefile("rb") as stream:
            assert stream.read(len(expected)) == expected
        connecting.result()
