"""The greetings against loopback servers that repeat the answers of RabbitMQ and HAProxy."""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
from datetime import UTC, datetime, timedelta

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.model.client_protocols import ClientProtocol
from pytest_rmqha.probes.ports import greetings
from tests.support.inputs.certificates import make_pem

CONNACK = b"\x20\x02\x00\x02"
STOMP_ERROR = (
    b"ERROR\nmessage:Version mismatch\ncontent-type:text/plain\nversion:1.0,1.1,1.2\ncontent-length:35\n\n"
    b"Supported versions are 1.0,1.1,1.2\n\x00\n"
)
PEER_PROPERTIES = b"\x00\x00\x01\x00\x80\x11\x00\x01\x00\x00\x00\x01\x00\x01"
UPGRADED = b"HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\r\n"
OK = b"HTTP/1.1 200 OK\r\n\r\n"
ANSWERS = {
    ClientProtocol.MQTT: [CONNACK],
    ClientProtocol.STOMP: [STOMP_ERROR],
    ClientProtocol.STREAM: [PEER_PROPERTIES],
    ClientProtocol.WEB_MQTT: [UPGRADED, b"\x82\x04" + CONNACK],
    ClientProtocol.WEB_STOMP: [UPGRADED, b"\x81\x7e" + len(STOMP_ERROR).to_bytes(2) + STOMP_ERROR],
    ClientProtocol.MANAGEMENT: [OK + b"<title>RabbitMQ Management</title>"],
}


@pytest.fixture
def tls(tmp_path):
    now = datetime.now(UTC)
    (tmp_path / "server.pem").write_bytes(make_pem(now - timedelta(days=1), now + timedelta(days=1)))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    return context


def greet(answers, *, context=None, **fields):
    """Greet a server that gives one answer to each request. Return the failure, and what the server received."""
    received = []

    def serve():
        with contextlib.suppress(OSError), contextlib.ExitStack() as opened:
            connection = opened.enter_context(listener.accept()[0])
            if fields.get("sends_proxy"):
                received.append(connection.makefile("rb", buffering=0).readline())
            if context:
                opened.enter_context(connection.dup())  # or a failed handshake's reset could overtake its alert
                connection = context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
                opened.enter_context(connection)
                try:
                    connection.do_handshake()
                except ssl.SSLError:
                    is_over.wait(5)
                    return
            for answer in answers:
                received.append(connection.recv(4096))
                connection.sendall(answer)

    is_over = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = threading.Thread(target=serve, daemon=True)
        server.start()
        failure = greetings.greet(*listener.getsockname(), greetings.Greeting(tls=bool(context), **fields))
        is_over.set()
        server.join(5)
    return failure, received


@pytest.mark.parametrize("protocol", ANSWERS)
def test_brokers_answer_is_recognised(protocol):
    assert greet(ANSWERS[protocol], protocol=protocol, path="/")[0] is None


@pytest.mark.parametrize("protocol", ANSWERS)
def test_proxy_header_precedes_tls(tls, protocol):
    failure, received = greet(ANSWERS[protocol], context=tls, protocol=protocol, path="/", sends_proxy=True)

    assert failure is None
    assert received[0].startswith(b"PROXY TCP4 127.0.0.1 127.0.0.1 ")


@pytest.mark.parametrize("protocol", ANSWERS)
@pytest.mark.parametrize(
    "answers",
    [
        [b""],
        [b"HTTP/1.1 503 Service Unavailable\r\n\r\n"],
        [OK],
        [UPGRADED, b"\x88\x02\x03\xe8"],
        [b"AMQP\0\0\x09\x01"],
    ],
    ids=["closed", "no_server", "own_page", "only_upgraded", "amqp"],
)
def test_answer_of_a_proxy_or_another_protocol_is_a_failure(protocol, answers):
    assert greet(answers, protocol=protocol, path="/")[0] is not None


def test_websocket_of_the_other_plugin_is_a_failure():
    failure, _ = greet(ANSWERS[ClientProtocol.WEB_STOMP], protocol=ClientProtocol.WEB_MQTT, path="/ws")

    assert failure.reason == "the answer was not Web MQTT"


def test_request_has_the_path_and_name_of_the_route():
    protocol = ClientProtocol.WEB_MQTT

    _, received = greet(ANSWERS[protocol], protocol=protocol, path="/mqtt", server_name="mq.test")

    assert received[0].startswith(b"GET /mqtt HTTP/1.1\r\nHost: mq.test\r\n")


def test_demand_for_a_certificate_is_recognised(tls):
    tls.verify_mode = ssl.CERT_REQUIRED

    failure, _ = greet([CONNACK], context=tls, protocol=ClientProtocol.MQTT)

    assert failure.wants_certificate


def test_proxy_header_is_not_sent_where_the_tunnel_adds_one(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        endpoint = ("198.18.0.9", 1883)
        monkeypatch.setattr(greetings, "TIMEOUT", 0.05)
        monkeypatch.setattr(dialling, "_routing", dialling._Routing())
        dialling.use_tunnel(lambda *_: listener.getsockname())
        dialling.record_proxy_endpoints([endpoint])

        greetings.greet(*endpoint, greetings.Greeting(protocol=ClientProtocol.MQTT, sends_proxy=True))

        with listener.accept()[0] as connection:
            assert connection.recv(4096) == greetings.MQTT_CONNECT
