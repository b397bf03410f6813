"""The idle connection test: a separate process that keeps connections without traffic open and logs how they end.

Run it as ``python3 -m rmqha_client.amqp.patience SETTINGS LOG``. SETTINGS is a JSON file with these keys:

- ``host``, ``port``, ``tls``, ``user``, ``password``, ``vhost``: where to connect.
- ``idle``, ``silent``: the number of clients of each kind.
- ``give_up``: the seconds after which a silent client disconnects.
- ``heartbeat`` (optional): a timeout to ask for instead of the broker's. Each client then connects once, and gives up.

LOG receives JSON lines with these keys:

- ``kind``, ``name``: the client.
- ``opened``, ``cut``: when the connection began and ended, in monotonic seconds. ``cut`` is null while it is open.
- ``heartbeat``, ``proposed``: the timeout in use, and the one that the broker proposed.
- ``why``: how the connection ended.

An idle client accepts the broker's heartbeat timeout and sends heartbeats at half that interval. A silent client sends
nothing after the handshake, like a host that has lost power. Both reconnect when they are disconnected. They use a
plain socket, because a library's connection would send heartbeats for the silent client.
"""

from __future__ import annotations

import itertools
import json
import math
import socket
import struct
import sys
import threading
import time
from pathlib import Path
from typing import Any

from pika import frame, spec

from . import proxy_header
from .tls import create_unverified_context

IDLE = "idle"
SILENT = "silent"
GAVE_UP = "given up by the client itself"
TURNS = itertools.count()  # counts the attempts of all clients, to choose the next host

# Seconds
HANDSHAKE = 5.0
BACK_OFF = 1.0
POLL_INTERVAL = 0.2

# From AMQP 0-9-1: the id of the class "connection", and those of its methods
CONNECTION_CLASS = 10
START = 10
TUNE = 30
OPEN_OK = 41

FRAME_HEADER = struct.Struct(">BHI")  # type, channel, size of the payload
METHOD_HEADER = struct.Struct(">HH")  # class, method
TUNE_ARGUMENTS = struct.Struct(">HIH")  # channel_max, frame_max, heartbeat
MAX_QUOTED = 76  # bytes of an unexpected frame
PROTOCOL_HEADER = frame.ProtocolHeader().marshal()
HEARTBEAT = frame.Heartbeat().marshal()
CAPABILITIES = {"authentication_failure_close": True}  # without it, the broker gives no reason for a failed login


class HandshakeFailed(Exception):
    """The AMQP handshake failed."""


def send_method(connection: socket.socket, method: Any) -> None:
    connection.sendall(frame.Method(0, method).marshal())


def read_exactly(connection: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = connection.recv(size - len(data))
        if not part:
            raise HandshakeFailed("the connection was closed")
        data += part
    return data


def read_method(connection: socket.socket, wanted: int) -> bytes:
    """Read the next frame, which must be the ``wanted`` method, and return its arguments."""
    frame_type, _channel, size = FRAME_HEADER.unpack(read_exactly(connection, FRAME_HEADER.size))
    payload = read_exactly(connection, size + spec.FRAME_END_SIZE)[:size]
    arguments = payload[METHOD_HEADER.size :]
    if frame_type == spec.FRAME_METHOD:
        class_id, method_id = METHOD_HEADER.unpack_from(payload)
    else:  # the error shows the type of the frame instead
        class_id = frame_type
        method_id = 0

    if (class_id, method_id) != (CONNECTION_CLASS, wanted):
        excerpt = arguments[:MAX_QUOTED]
        raise HandshakeFailed(f"expected method {CONNECTION_CLASS}.{wanted}, got {class_id}.{method_id} {excerpt!r}")
    return arguments


def open_connection(settings: dict[str, Any], name: str) -> tuple[socket.socket, int]:
    """Open a connection, and return it with the broker's heartbeat timeout. Comma-separated hosts are used in turn."""
    hosts = settings["host"].split(",")
    host = hosts[next(TURNS) % len(hosts)]
    connection = proxy_header.connect(host, settings["port"], HANDSHAKE)
    try:
        if settings.get("tls"):
            connection = create_unverified_context().wrap_socket(connection)
        proposed_heartbeat = _shake_hands(connection, settings, name)
    except BaseException:
        connection.close()
        raise
    return connection, proposed_heartbeat


def _shake_hands(connection: socket.socket, settings: dict[str, Any], name: str) -> int:
    """Log in and open the vhost. Return the heartbeat timeout that the broker proposed."""
    connection.sendall(PROTOCOL_HEADER)
    read_method(connection, START)
    login = f"\0{settings['user']}\0{settings['password']}"
    properties = {"capabilities": CAPABILITIES, "connection_name": name}
    send_method(connection, spec.Connection.StartOk(properties, "PLAIN", login))

    channel_max, frame_max, proposed_heartbeat = TUNE_ARGUMENTS.unpack_from(read_method(connection, TUNE))
    heartbeat = settings.get("heartbeat", proposed_heartbeat)
    send_method(connection, spec.Connection.TuneOk(channel_max, frame_max, heartbeat))

    send_method(connection, spec.Connection.Open(settings["vhost"]))
    read_method(connection, OPEN_OK)
    return int(proposed_heartbeat)


def read_until_closed(connection: socket.socket, every: float | None, at_most: float | None = None) -> str:
    """Read until the connection ends, and return how it ended.

    Send a heartbeat at intervals of ``every`` seconds, if given. Give up after ``at_most`` seconds, because a client
    that never sends does not notice that the VIP has moved.
    """
    connection.settimeout(POLL_INTERVAL)
    deadline = time.monotonic() + (at_most or math.inf)
    interval = every or math.inf
    next_heartbeat = time.monotonic() + interval
    try:
        while time.monotonic() < deadline:
            if time.monotonic() >= next_heartbeat:
                connection.sendall(HEARTBEAT)
                next_heartbeat += interval
            try:
                if not connection.recv(4096):
                    return "closed by the peer"
            except TimeoutError:
                continue
        return GAVE_UP
    except OSError as error:
        return f"{type(error).__name__} {error}"
    finally:
        connection.close()


class Log:
    """The log file. A connection is logged when it opens and again when it closes."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = threading.Lock()
        self._path.write_text("", encoding="utf-8")

    def write(self, **line: Any) -> None:
        with self._lock, self._path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line) + "\n")


def run_client(kind: str, number: int, settings: dict[str, Any], log: Log) -> None:
    """Run one client, reconnecting until the process is terminated."""
    for generation in itertools.count():
        hold_connection(kind, f"patience.{kind}.{number}.{generation}", settings, log)
        if _connects_once(settings):
            return
        time.sleep(BACK_OFF)


def _connects_once(settings: dict[str, Any]) -> bool:
    """Return whether this is a single measurement, with a heartbeat timeout that the caller has chosen."""
    return "heartbeat" in settings


def hold_connection(kind: str, name: str, settings: dict[str, Any], log: Log) -> None:
    """Keep one connection until it ends. A connection that cannot be opened is not logged."""
    try:
        connection, proposed = open_connection(settings, name)
    except (OSError, HandshakeFailed, struct.error):
        return
    heartbeat = settings.get("heartbeat", proposed)
    record = {"kind": kind, "name": name, "opened": time.monotonic(), "heartbeat": heartbeat, "proposed": proposed}
    log.write(**record, cut=None, why="")

    sends_heartbeats = kind == IDLE and heartbeat != 0  # in AMQP, 0 turns them off
    gives_up = kind == SILENT or _connects_once(settings)
    why = read_until_closed(
        connection,
        every=heartbeat / 2 if sends_heartbeats else None,
        at_most=float(settings["give_up"]) if gives_up else None,
    )
    log.write(**record, cut=time.monotonic(), why=why)


def main(settings_path: str, log_path: str) -> None:
    path = Path(settings_path)
    settings = json.loads(path.read_text(encoding="utf-8"))
    path.unlink()  # it holds the password
    log = Log(Path(log_path))
    for kind in (IDLE, SILENT):
        for number in range(int(settings[kind])):
            threading.Thread(target=run_client, args=(kind, number, settings, log)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
