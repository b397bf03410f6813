"""This process never dials a sealed address from the machine's own network."""

from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from pytest_rmqha.backends.clients import http
from pytest_rmqha.base import dialling
from pytest_rmqha.errors import ToolFailed

SEALED = "198.18.77.10"


@pytest.fixture
def server() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        yield listener


def test_a_sealed_address_is_refused_before_the_system_call() -> None:
    closed = socket.socket(type=socket.SOCK_DGRAM)
    closed.close()  # it can send nothing, even if the seal fails
    dialling.seal([SEALED])

    for attempt in (closed.connect, closed.connect_ex, lambda address: closed.sendto(b"x", address)):
        with pytest.raises(ToolFailed, match=f"{SEALED} belongs to the sealed stack"):
            attempt((SEALED, 5672))


def test_no_library_reaches_a_sealed_listener_and_the_refusal_is_not_a_fault(server: socket.socket) -> None:
    host, port = server.getsockname()
    dialling.seal([host])

    for attempt in (
        lambda: socket.create_connection((host, port), timeout=1),
        lambda: http.request("GET", f"http://{host}:{port}/", timeout=1),
        lambda: dialling.probe(host, port),
        lambda: dialling.time_greeting(host, port, 1),
    ):
        with pytest.raises(ToolFailed, match="belongs to the sealed stack"):
            attempt()
    with pytest.raises(BlockingIOError):
        server.accept()


def test_other_addresses_stay_reachable(server: socket.socket) -> None:
    dialling.seal([SEALED])

    assert dialling.probe(*server.getsockname()) == "open"


def test_a_sealed_address_is_reached_through_the_tunnel(server: socket.socket) -> None:
    dialled: list[tuple[str, int]] = []
    dialling.seal(["127.0.0.2"])
    dialling.use_tunnel(lambda host, port, _: dialled.append((host, port)) or server.getsockname())

    assert (dialling.probe("127.0.0.2", 5672), dialled) == ("open", [("127.0.0.2", 5672)])
