"""The tunnel and its relay, joined by a socket pair in place of the engine. Every server is on loopback."""

from __future__ import annotations

import contextlib
import random
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.clients import http, tunnel
from pytest_rmqha.backends.clients.frames import FRAME_HEADER, STDERR
from pytest_rmqha.base import dialling
from pytest_rmqha.client.amqp import proxy_header
from pytest_rmqha.client.helpers import relay
from pytest_rmqha.errors import ToolFailed
from tests.support.waits import WAIT_TIMEOUT, wait_until

LOOPBACK, STDOUT = "127.0.0.1", 1
MEGABYTE = 2**20


@contextlib.contextmanager
def open_tunnel() -> Iterator[socket.socket]:
    """Route this process through a tunnel, and yield the engine's end of it."""
    local_socket, peer_socket = socket.socketpair()
    opened = tunnel.Tunnel(local_socket)
    dialling.use_tunnel(opened.locate)
    with peer_socket, contextlib.closing(opened):
        yield peer_socket


@pytest.fixture
def engine() -> Iterator[socket.socket]:
    """The engine's end, with a relay behind it. Like Docker, it splits the output regardless of the relay's frames."""

    def write(data: bytes) -> None:
        with contextlib.suppress(OSError):
            peer_socket.sendall(b"".join(FRAME_HEADER.pack(STDOUT, len(part)) + part for part in (data[:5], data[5:])))

    def serve() -> None:
        with contextlib.suppress(OSError), peer_socket.makefile("rb") as stream:
            relay.Relay(stream.read, write).serve(dials=True)

    with open_tunnel() as peer_socket:
        threading.Thread(target=serve, daemon=True).start()
        yield peer_socket


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.create_server((LOOPBACK, 0)) as listener:
        listener.settimeout(WAIT_TIMEOUT)
        yield listener


@contextlib.contextmanager
def connect(server: socket.socket) -> Iterator[tuple[socket.socket, socket.socket]]:
    with dialling.connect(*server.getsockname(), WAIT_TIMEOUT) as client, server.accept()[0] as accepted:
        accepted.settimeout(WAIT_TIMEOUT)
        assert client.getpeername() != server.getsockname(), "the connection did not use the tunnel"
        yield client, accepted


def receive(connection: socket.socket, size: int = -1) -> bytes:
    with connection.makefile("rb") as stream:
        return stream.read(size)


@pytest.mark.usefixtures("engine")
def test_large_transfers_arrive_intact_in_both_directions_at_once(server: socket.socket) -> None:
    upload, download = (random.Random(seed).randbytes(8 * MEGABYTE) for seed in (1, 2))

    with ThreadPoolExecutor() as pool, connect(server) as (client, accepted):
        pool.submit(client.sendall, upload)
        pool.submit(accepted.sendall, download)
        arrived = pool.map(receive, (accepted, client), (len(upload), len(download)))

        assert [received == sent for received, sent in zip(arrived, (upload, download), strict=True)] == [True, True]


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("closing", [0, 1], ids=["client", "server"])
def test_data_sent_before_a_close_arrives_before_it(server: socket.socket, closing: int) -> None:
    with connect(server) as ends:
        ends[closing].sendall(b"last words")
        ends[closing].close()

        assert receive(ends[1 - closing]) == b"last words"


@pytest.mark.usefixtures("engine")
def test_a_peer_that_stops_reading_blocks_only_its_own_sender(server: socket.socket) -> None:
    with connect(server) as (client, stalled):
        sent = 0
        client.settimeout(0.5)
        with pytest.raises(TimeoutError):
            while sent < 128 * MEGABYTE:  # far more than the kernel buffers
                sent += client.send(bytes(MEGABYTE))

        with connect(server) as (other, accepted):
            other.sendall(b"ping")
            assert receive(accepted, 4) == b"ping"
        assert len(receive(stalled, sent)) == sent


@pytest.mark.usefixtures("engine")
def test_a_closed_port_is_refused() -> None:
    with socket.socket() as unused:
        unused.bind((LOOPBACK, 0))
        assert dialling.probe(*unused.getsockname(), WAIT_TIMEOUT) == "refused"


@pytest.mark.usefixtures("engine")
def test_a_host_that_does_not_answer_is_silent(server: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(*_: object, timeout: float) -> None:
        raise TimeoutError("timed out")

    monkeypatch.setattr(proxy_header, "socket", SimpleNamespace(create_connection=time_out))

    assert dialling.probe(*server.getsockname()) == "silent"
    with pytest.raises(TimeoutError):
        dialling.connect(*server.getsockname(), 1)


def test_a_dead_tunnel_never_looks_like_a_fault(engine: socket.socket, server: socket.socket) -> None:
    host, port = server.getsockname()
    with connect(server) as (client, _):
        engine.sendall(FRAME_HEADER.pack(STDERR, 12) + b"MemoryError\n")
        engine.shutdown(socket.SHUT_RDWR)
        assert receive(client) == b""

    for attempt in (
        lambda: dialling.probe(host, port),
        lambda: dialling.time_greeting(host, port, 1),
        lambda: http.request("GET", f"http://{host}:{port}/", timeout=1),
    ):
        with pytest.raises(ToolFailed, match=r"the tunnel into the stack's network has failed: MemoryError$"):
            attempt()


def test_a_relay_that_hangs_is_a_tool_failure(server: socket.socket, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tunnel, "PATIENCE", 0.05)

    with open_tunnel(), pytest.raises(ToolFailed, match="it does not respond"):
        dialling.probe(*server.getsockname(), 0.05)


def test_the_stack_cannot_open_a_connection_from_this_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    dialled: list[bytes] = []
    monkeypatch.setattr(relay.Relay, "_dial", lambda _relay, _channel, request: dialled.append(request))
    request = relay.FRAME.pack(1, relay.OPEN, 2) + b"[]"

    with open_tunnel() as peer_socket:
        peer_socket.sendall(FRAME_HEADER.pack(STDOUT, len(request)) + request)
        peer_socket.shutdown(socket.SHUT_WR)
        wait_until(
            lambda: all(thread.name != "rmqha-tunnel" for thread in threading.enumerate()), "the end of the stream"
        )

    assert dialled == []
