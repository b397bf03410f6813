"""An engine over real TLS on loopback, whose CA has no ``keyUsage``, as that of Docker-in-Docker before 28.1."""

from __future__ import annotations

import shutil
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest

from pytest_rmqha.backends.containers.docker import engine_check
from pytest_rmqha.errors import UserInputError

pytestmark = pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is not installed")


class VersionHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'{"ApiVersion": "1.47", "Version": "27.5.1"}')


def make_certificate(folder, name, key, *options):
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    command += ["-subj", f"/CN={name}", "-out", name, "-keyout", key, *options]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)


@pytest.fixture
def port(tmp_path, monkeypatch):
    """The port of an engine that requires a client certificate. urllib3 verifies as it does on Python 3.13."""
    make_certificate(tmp_path, "ca.pem", "ca.key")
    signed = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    make_certificate(tmp_path, "cert.pem", "key.pem", *signed, "-addext", "subjectAltName=IP:127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    context.load_verify_locations(tmp_path / "ca.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    monkeypatch.setattr("urllib3.util.ssl_.sys", SimpleNamespace(version_info=(3, 13, 0)))

    with HTTPServer(("127.0.0.1", 0), VersionHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
        monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
        monkeypatch.setenv("no_proxy", "127.0.0.1,localhost")
        yield server.server_port
        server.shutdown()


@pytest.mark.usefixtures("port")
def test_ca_without_key_usage_is_accepted():
    assert engine_check.client(5).version()["Version"] == "27.5.1"


@pytest.mark.usefixtures("port")
def test_certificate_of_another_ca_is_refused_without_advice_to_start_the_engine(tmp_path):
    make_certificate(tmp_path, "ca.pem", "ca.key")

    with pytest.raises(UserInputError, match=r"not trusted .* To do: check that DOCKER_CERT_PATH"):
        engine_check.client(5)


def test_certificate_for_another_name_is_refused(port, monkeypatch):
    monkeypatch.setenv("DOCKER_HOST", f"tcp://localhost:{port}")

    with pytest.raises(UserInputError, match=r"not trusted .*mismatch"):
        engine_check.client(5)
