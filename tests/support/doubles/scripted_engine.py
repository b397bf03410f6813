"""A mock engine on a Unix socket, for the real Docker SDK: pulls with scripted errors, and raw streams."""

from __future__ import annotations

import contextlib
import json
import socketserver
import ssl
import tempfile
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from pytest_rmqha.backends.clients.frames import FRAME_HEADER


class ScriptedEngine(socketserver.ThreadingUnixStreamServer):
    """Each pull fails with the next of ``pull_errors``, and succeeds when none is left."""

    daemon_threads = True

    def __init__(self, path: str) -> None:
        super().__init__(path, _Handler)
        self.host = f"unix://{path}"
        self.pull_errors: list[str] = []
        self.pulls = 0


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: ScriptedEngine

    def do_GET(self) -> None:
        self._send_json(200, {"ApiVersion": "1.41", "ExitCode": 0, "Config": {}})

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path.endswith("/exec"):
            waits = json.loads(body)["AttachStdin"] or b'"sleep"' in body
            self._send_json(201, {"Id": "waiting" if waits else "brief"})
        elif self.path.endswith("/start"):
            self._stream()
        else:
            self.server.pulls += 1
            if self.server.pull_errors:
                self._send_json(500, {"message": self.server.pull_errors.pop(0)})
            else:
                self._send_json(200, {"status": "done"})

    def _stream(self) -> None:
        """Upgrade the connection. A waiting command answers each line as a persistent shell does."""
        self.close_connection = True
        self.wfile.write(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n")
        if "/waiting/" in self.path:
            for _ in self.rfile:
                self.wfile.write(FRAME_HEADER.pack(1, 3) + b"\x000\x00")

    def _send_json(self, status: int, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def run_engine() -> Iterator[ScriptedEngine]:
    with tempfile.TemporaryDirectory() as folder, ScriptedEngine(f"{folder}/engine") as engine:
        threading.Thread(target=engine.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield engine
        finally:
            engine.shutdown()


@contextlib.contextmanager
def run_tls_engine(certificate_and_key: Path) -> Iterator[str]:
    """Serve the streams behind TLS on loopback, and provide the URL."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate_and_key)
    with ThreadingHTTPServer(("127.0.0.1", 0), _Handler) as engine:
        engine.socket = context.wrap_socket(engine.socket, server_side=True)
        threading.Thread(target=engine.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"https://127.0.0.1:{engine.server_port}"
        finally:
            engine.shutdown()
