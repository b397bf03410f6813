"""The package's own connections raise no warning, although a user's test may turn every warning into an error."""

import http.server
import ssl
import threading
import warnings
from datetime import UTC, datetime, timedelta

import pika
import pytest

from pytest_rmqha.backends.clients import queue_depth
from pytest_rmqha.backends.clients.http import request
from tests.support.inputs.certificates import make_pem

pytestmark = pytest.mark.filterwarnings("error")


def test_https_request_does_not_warn(tmp_path):
    now = datetime.now(UTC)
    certificate = tmp_path / "server.pem"
    certificate.write_bytes(make_pem(now, now + timedelta(days=1)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)

    with http.server.HTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        response = request("GET", f"https://127.0.0.1:{server.server_port}/", timeout=30)

    assert response.status_code == http.HTTPStatus.NOT_IMPLEMENTED


def test_deprecation_is_hidden_only_for_our_own_connection(monkeypatch):
    def warn_as_pika_does(_parameters):
        warnings.warn("BlockingConnection is deprecated", DeprecationWarning, stacklevel=2)

    monkeypatch.setattr(pika, "BlockingConnection", warn_as_pika_does)

    queue_depth.AmqpEndpoint("127.0.0.1", "user", "password").connect("/", "a query")

    with pytest.raises(DeprecationWarning):
        pika.BlockingConnection(None)
