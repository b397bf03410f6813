"""Each HTTP adapter turns a malformed or missing response into ``ToolFailed``, within its timeout."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator

import pytest

from pytest_rmqha.backends.clients.haproxy import StatisticsPage
from pytest_rmqha.backends.clients.management import Management
from pytest_rmqha.backends.containers.network.toxiproxy import Proxies
from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import ToolFailed
from tests.support.waits import WAIT_TIMEOUT

TIMEOUT = 0.3
HTML = b"<html><body>Login</body></html>"
ODD = {
    "refuses": None,
    "never answers": b"",
    "hangs up": b"\n",
    "no HTTP": b"AMQP\x00\x00\x09\x01",
    "a login page": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(HTML), HTML),
    "an error": b"HTTP/1.1 500 Oh\r\nContent-Length: 0\r\n\r\n",
    "half an answer": b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 90\r\n\r\n[{",
}
ADAPTERS: dict[str, Callable[[int], object]] = {
    "statistics": lambda port: StatisticsPage("127.0.0.1", "u", "p", port=port, timeout=TIMEOUT).states(),
    "management": lambda port: Management("127.0.0.1", "u", "p", port=port, timeout=TIMEOUT).nodes(),
    "link proxies": lambda port: Proxies("127.0.0.1", port=port, timeout=TIMEOUT).read("way"),
}


@contextlib.contextmanager
def server(response: bytes | None) -> Iterator[int]:
    """Yield a port that sends ``response`` to its first caller and closes. With None, it never answers."""
    finished = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listening:
        port: int = listening.getsockname()[1]

        def serve() -> None:
            with contextlib.suppress(OSError):
                wire, _ = listening.accept()
                with wire:
                    wire.recv(4096)
                    if response:
                        wire.sendall(response)
                    else:
                        finished.wait()

        thread = threading.Thread(target=serve, daemon=True)
        if response is None:
            listening.close()
        else:
            thread.start()
        try:
            yield port
        finally:
            finished.set()
            with contextlib.suppress(OSError):
                listening.shutdown(socket.SHUT_RDWR)
            if thread.ident is not None:
                thread.join(WAIT_TIMEOUT)


@pytest.mark.parametrize("adapter", ADAPTERS)
@pytest.mark.parametrize("odd", ODD)
def test_malformed_response_is_a_tool_failure_within_the_timeout(adapter: str, odd: str) -> None:
    """Without the timeout, the silent server would block the adapter forever."""
    with server(ODD[odd]) as port:
        started_at = now()
        with pytest.raises(ToolFailed, match=r"127\.0\.0\.1|toxiproxy"):
            ADAPTERS[adapter](port)
        assert now() - started_at < WAIT_TIMEOUT


BOOTING = {
    "plain text": b"HTTP/1.1 404 Not Found\r\nContent-Type: text/plain\r\nContent-Length: 9\r\n\r\nNot Found",
    "JSON": (
        b'HTTP/1.1 404 Not Found\r\nContent-Type: application/json\r\nContent-Length: 20\r\n\r\n{"error":"not_found"}'
    ),
}


@pytest.mark.parametrize("kind", BOOTING)
def test_missing_list_of_a_booting_broker_counts_as_no_answer(kind: str) -> None:
    with server(BOOTING[kind]) as port, pytest.raises(ToolFailed, match="the API is not ready"):
        Management("127.0.0.1", "u", "p", port=port, timeout=WAIT_TIMEOUT).nodes()


def test_an_object_that_is_missing_is_a_key_error() -> None:
    with server(BOOTING["JSON"]) as port, pytest.raises(KeyError):
        Management("127.0.0.1", "u", "p", port=port, timeout=WAIT_TIMEOUT).queue("/", "q")


def test_each_toxiproxy_client_uses_its_own_address() -> None:
    """toxiproxy-python itself keeps one address for the whole process."""
    response = b'HTTP/1.1 200 OK\r\nContent-Length: 16\r\n\r\n{"name": "%s"}'
    with server(response % b"one.") as first, server(response % b"two.") as second:
        first_client, second_client = (
            Proxies("127.0.0.1", port=port, timeout=WAIT_TIMEOUT) for port in (first, second)
        )

        assert (first_client.read("way")["name"], second_client.read("way")["name"]) == ("one.", "two.")
