"""The HTTP probe script. A path that does not answer must not hide an open page on another path."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from pytest_rmqha.probes.ports.open_endpoints import PROBE_HTTP
from tests.support.waits import WAIT_TIMEOUT


class OnlyStats(BaseHTTPRequestHandler):
    """Hangs up on every path but one."""

    def do_GET(self) -> None:
        if self.path == "/stats":
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"Statistics Report")

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def port() -> Iterator[int]:
    server = HTTPServer(("127.0.0.1", 0), OnlyStats)
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    yield server.server_port
    server.shutdown()
    server.server_close()


@pytest.fixture
def closed_port() -> Iterator[int]:
    """Provide a port that is reserved for the test, and refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield reserved.getsockname()[1]


def test_unanswered_path_does_not_hide_an_open_page(port: int, closed_port: int) -> None:
    doors = [
        [f"{scheme}://127.0.0.1:{at}{path}", ""]
        for at in (port, closed_port)
        for scheme in ("http", "https")
        for path in ("/", "/stats")
    ]

    output = subprocess.run(
        [sys.executable, "-c", PROBE_HTTP, json.dumps(doors)],
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT,
        check=True,
    )

    answers = {url: (code, is_page) for url, _, code, is_page in map(json.loads, output.stdout.splitlines())}
    assert answers[f"http://127.0.0.1:{port}/stats"] == (200, True)
    assert answers[f"http://127.0.0.1:{port}/"] == (0, False)
    assert f"https://127.0.0.1:{closed_port}/stats" not in answers, "nobody listens there: once is enough"
