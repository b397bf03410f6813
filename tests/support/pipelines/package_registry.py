"""Imitates GitLab's registry of generic packages on the loopback interface. A download gets the latest upload."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer


class PackageRegistry:
    def __init__(self) -> None:
        self.url = ""
        self.token = "job-token"
        self.can_be_read = True
        self.files: dict[str, bytes] = {}

    @contextlib.contextmanager
    def serving(self) -> Iterator[None]:
        with _Server(self) as server:
            self.url = f"http://127.0.0.1:{server.server_port}/api/v4"
            threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
            try:
                yield
            finally:
                server.shutdown()


class _Server(HTTPServer):
    def __init__(self, registry: PackageRegistry) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.registry = registry


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # curl waits for "100 Continue"
    server: _Server

    def do_GET(self) -> None:
        registry = self.server.registry
        if self.headers["JOB-TOKEN"] != registry.token:
            self._answer(HTTPStatus.UNAUTHORIZED)
        elif not registry.can_be_read:
            self._answer(HTTPStatus.SERVICE_UNAVAILABLE)
        elif self.path not in registry.files:
            self._answer(HTTPStatus.NOT_FOUND)
        else:
            self._answer(HTTPStatus.OK, registry.files[self.path])

    def do_PUT(self) -> None:
        content = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["JOB-TOKEN"] != self.server.registry.token:
            self._answer(HTTPStatus.UNAUTHORIZED)
            return
        self.server.registry.files[self.path] = content
        self._answer(HTTPStatus.CREATED)

    def _answer(self, status: HTTPStatus, content: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)
