"""Sends the first message of a protocol to a port, and recognises a broker's answer.

No greeting logs in, so none leaves a session behind. Each asks for something that a broker refuses, or answers, before
it looks at credentials.
"""

from __future__ import annotations

import base64
import io
import os
import re
import socket
import ssl
import struct
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import NamedTuple

from pytest_rmqha.base import dialling
from pytest_rmqha.client.amqp.tls import create_unverified_context
from pytest_rmqha.model.client_protocols import ClientProtocol

TIMEOUT = 5.0
"""Seconds. HAProxy may first spend its ``timeout connect`` on a broker that is down."""
MAX_ANSWER = 65536

MQTT_CONNECT = b"\x10\x0c\x00\x04MQTT\x04\x00\x00\x0a\x00\x00"
"""Has no will, and asks to resume the session of an empty client id, which a broker must refuse (MQTT-3.1.3-8).

A clean session would go on to the login, whose refusal RabbitMQ delays by 3 s.
"""
STOMP_CONNECT = b"CONNECT\naccept-version:0.0\n\n\x00"
"""Asks for a version that does not exist."""
STREAM_PEER_PROPERTIES = struct.pack(">IHHII", 12, 0x11, 1, 1, 0)
"""The size, the command and its version, a correlation id, and no properties."""

_CERTIFICATE_ALERT = re.compile(r"ALERT_\w*(?:CERTIFICATE|UNKNOWN_CA)")
"""Matches in ``TLSV13_ALERT_CERTIFICATE_REQUIRED`` and ``TLSV1_ALERT_UNKNOWN_CA``."""
_STATUS_LINE = re.compile(rb"HTTP/1\.[01] (\d{3})\b")
"""Matches in ``HTTP/1.1 101 Switching Protocols``."""

# The first byte of a WebSocket frame that is a whole message, and the flag and lengths in its second byte (RFC 6455)
TEXT_FRAME = 0x81
BINARY_FRAME = 0x82
MASKED = 0x80
EXTENDED_LENGTH_BYTES = {126: 2, 127: 8}


@dataclass(frozen=True, kw_only=True)
class Greeting:
    """What a client sends to a port. ``path`` is that of an HTTP request."""

    protocol: ClientProtocol
    tls: bool = False
    sends_proxy: bool = False
    path: str = ""
    server_name: str = ""


class GreetingFailure(NamedTuple):
    """Why a port gave no answer of a broker."""

    reason: str
    wants_certificate: bool = False
    is_refused: bool = False
    """Whether nothing listens at the port."""


class _WrongAnswerError(Exception):
    """Something other than the protocol's answer has arrived."""


class _Exchange(NamedTuple):
    request: bytes
    is_answer: Callable[[bytes], bool]
    answer_size: int


_MQTT = _Exchange(MQTT_CONNECT, lambda data: data.startswith(b"\x20\x02"), answer_size=4)
_STOMP = _Exchange(STOMP_CONNECT, lambda data: data.startswith((b"ERROR\n", b"CONNECTED\n")), answer_size=10)
_STREAM = _Exchange(STREAM_PEER_PROPERTIES, lambda data: data[4:6] == b"\x80\x11", answer_size=8)
_EXCHANGES = {
    ClientProtocol.MQTT: _MQTT,
    ClientProtocol.WEB_MQTT: _MQTT,
    ClientProtocol.STOMP: _STOMP,
    ClientProtocol.WEB_STOMP: _STOMP,
    ClientProtocol.STREAM: _STREAM,
}


def greet(address: str, port: int, greeting: Greeting) -> GreetingFailure | None:
    """Return None if a broker answers. ``address`` must be one of the stack's."""
    try:
        with ExitStack() as opened:
            connection = opened.enter_context(dialling.connect(address, port, TIMEOUT))
            if greeting.sends_proxy and not dialling.adds_proxy_header(address, port):
                source_port = connection.getsockname()[1]
                connection.sendall(f"PROXY TCP4 {address} {address} {source_port} {port}\r\n".encode())
            if greeting.tls:
                tls = create_unverified_context().wrap_socket(connection, server_hostname=greeting.server_name or None)
                connection = opened.enter_context(tls)
            reader = opened.enter_context(connection.makefile("rb"))
            _converse(connection, reader, greeting, host=greeting.server_name or f"{address}:{port}")
    except ssl.SSLError as error:
        reason = getattr(error, "reason", None) or "no reason given"
        return GreetingFailure(f"TLS failed: {reason}", wants_certificate=bool(_CERTIFICATE_ALERT.search(reason)))
    except TimeoutError:
        return GreetingFailure(f"nothing arrived in {TIMEOUT:g} s")
    except OSError as error:
        reason = (error.strerror or "the connection failed").lower()
        return GreetingFailure(reason, is_refused=isinstance(error, ConnectionRefusedError))
    except _WrongAnswerError as error:
        return GreetingFailure(str(error))
    return None


def _converse(connection: socket.socket, reader: io.BufferedReader, greeting: Greeting, host: str) -> None:
    if greeting.protocol is ClientProtocol.MANAGEMENT:
        _request_management_page(connection, reader, greeting.path, host)
        return

    exchange = _EXCHANGES[greeting.protocol]
    if greeting.protocol.uses_http:
        is_mqtt = greeting.protocol is ClientProtocol.WEB_MQTT
        _open_websocket(connection, reader, greeting.path, host, subprotocol="mqtt" if is_mqtt else "v12.stomp")
        connection.sendall(_encode_frame(BINARY_FRAME if is_mqtt else TEXT_FRAME, exchange.request))
        answer = _read_frame(reader)
    else:
        connection.sendall(exchange.request)
        answer = _read(reader, exchange.answer_size)
    if not exchange.is_answer(answer):
        raise _WrongAnswerError(f"the answer was not {greeting.protocol}")


def _request_management_page(connection: socket.socket, reader: io.BufferedReader, path: str, host: str) -> None:
    """Ask for the login page. A status alone could be the proxy's own."""
    _send_request(connection, path, {"Host": host, "Connection": "close"})
    _read_response_head(reader, expected_status=200)
    if b"RabbitMQ Management" not in reader.read(MAX_ANSWER):
        raise _WrongAnswerError("the page was not RabbitMQ's")


def _open_websocket(
    connection: socket.socket, reader: io.BufferedReader, path: str, host: str, subprotocol: str
) -> None:
    headers = {
        "Host": host,
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
        "Sec-WebSocket-Protocol": subprotocol,
    }
    _send_request(connection, path, headers)
    _read_response_head(reader, expected_status=101)


def _send_request(connection: socket.socket, path: str, headers: dict[str, str]) -> None:
    header_lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(f"GET {path} HTTP/1.1\r\n{header_lines}\r\n".encode())


def _read_response_head(reader: io.BufferedReader, expected_status: int) -> None:
    first_line = _read(reader, 1) + reader.readline(MAX_ANSWER)
    status = _STATUS_LINE.match(first_line)
    if status is None:
        raise _WrongAnswerError("the answer was not HTTP")
    if int(status[1]) != expected_status:
        raise _WrongAnswerError(f"HTTP status {int(status[1])}")
    while reader.readline(MAX_ANSWER).strip():
        pass


def _encode_frame(first_byte: int, payload: bytes) -> bytes:
    """Return a client's frame for a payload of less than 126 bytes."""
    mask = os.urandom(4)
    masked_payload = bytes(byte ^ mask[index % 4] for index, byte in enumerate(payload))
    return bytes([first_byte, MASKED | len(payload)]) + mask + masked_payload


def _read_frame(reader: io.BufferedReader) -> bytes:
    first_byte, length = _read(reader, 2)
    if first_byte not in (TEXT_FRAME, BINARY_FRAME):
        raise _WrongAnswerError("the WebSocket was closed without an answer")
    if length in EXTENDED_LENGTH_BYTES:
        length = int.from_bytes(_read(reader, EXTENDED_LENGTH_BYTES[length]))
    return _read(reader, min(length, MAX_ANSWER))


def _read(reader: io.BufferedReader, size: int) -> bytes:
    data = reader.read(size)
    if len(data) < size:
        raise _WrongAnswerError("the connection was closed without an answer")
    return data
