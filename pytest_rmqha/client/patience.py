"""The idle connection test: a separate process that keeps connections without traffic open and logs how they end.

Run it as ``python3 -m rmqha_client.patience SETTINGS LOG``. SETTINGS is a JSON file with host, port, tls, user, password,
vhost, the numbers of ``idle`` and ``silent`` clients, and ``give_up``, the seconds after which a silent client disconnects.
With ``heartbeat``, the clients ask for that timeout instead of the broker's, connect only once, and all give up.
LOG receives JSON lines with kind, name, opened, cut (monotonic seconds, or null while open), heartbeat, proposed and why.

An idle client accepts the broker's heartbeat timeout and sends heartbeats at half that interval. A silent client sends
nothing after the handshake, like a host that has lost power. Both reconnect when they are disconnected. They use a plain
socket, because a library's connection would send heartbeats for the silent client.
"""

from __future__ import annotations

import itertools
import json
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

HANDSHAKE, BACK_OFF = 5.0, 1.0
HEADER, HEARTBEAT = frame.ProtocolHeader().marshal(), frame.Heartbeat().marshal()
GAVE_UP = "given up by the client itself"
TURNS = itertools.count()
METHOD, START, TUNE, OPEN_OK = 1, 10, 30, 41
CAPABILITIES = {"authentication_failure_close": True}  # without it, the broker gives no reason for a failed login


class HandshakeFailed(Exception):
    """The AMQP handshake failed."""


def send_method(wire: socket.socket, method: Any) -> None:
    wire.sendall(frame.Method(0, method).marshal())


def read_exactly(wire: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = wire.recv(size - len(data))
        if not part:
            raise HandshakeFailed("the connection was closed")
        data += part
    return data


def read_method(wire: socket.socket, wanted: int) -> bytes:
    """Read the next frame, which must be the ``wanted`` method, and return its arguments."""
    kind, _, size = struct.unpack(">BHI", read_exactly(wire, 7))
    payload = read_exactly(wire, size + 1)[:-1]
    got = struct.unpack(">HH", payload[:4]) if kind == METHOD else (kind, 0)
    if got != (10, wanted):
        raise HandshakeFailed(f"expected method 10.{wanted}, got {got[0]}.{got[1]} {payload[4:80]!r}")
    return payload[4:]


def opened(settings: dict[str, Any], name: str) -> tuple[socket.socket, int]:
    """Open a connection, and return it with the broker's heartbeat timeout. Comma-separated hosts are used in turn."""
    hosts = settings["host"].split(",")
    wire = proxy_header.connect(hosts[next(TURNS) % len(hosts)], settings["port"], HANDSHAKE)
    try:
        if settings.get("tls"):
            wire = create_unverified_context().wrap_socket(wire)
        wire.sendall(HEADER)
        read_method(wire, START)
        login = f"\0{settings['user']}\0{settings['password']}"
        properties = {"capabilities": CAPABILITIES, "connection_name": name}
        send_method(wire, spec.Connection.StartOk(properties, "PLAIN", login))
        channels, size, heartbeat = struct.unpack(">HIH", read_method(wire, TUNE)[:8])
        send_method(wire, spec.Connection.TuneOk(channels, size, settings.get("heartbeat", heartbeat)))
        send_method(wire, spec.Connection.Open(settings["vhost"]))
        read_method(wire, OPEN_OK)
    except BaseException:
        wire.close()
        raise
    return wire, int(heartbeat)


def read_until_closed(wire: socket.socket, every: float | None, at_most: float | None = None) -> str:
    """Read until the connection ends, and return how it ended. Send a heartbeat at intervals of ``every`` seconds, if given.

    Give up after ``at_most`` seconds, because a client that never sends does not notice that the VIP has moved.
    """
    wire.settimeout(0.2)
    until = time.monotonic() + at_most if at_most else None
    due = time.monotonic() + every if every else None
    try:
        while until is None or time.monotonic() < until:
            if due is not None and every is not None and time.monotonic() >= due:
                wire.sendall(HEARTBEAT)
                due += every
            try:
                if not wire.recv(4096):
                    return "closed by the peer"
            except TimeoutError:
                continue
        return GAVE_UP
    except OSError as error:
        return f"{type(error).__name__} {error}"
    finally:
        wire.close()


class Log:
    """The log file. A connection is logged when it opens and again when it closes."""

    def __init__(self, path: Path) -> None:
        self._path, self._lock = path, threading.Lock()
        self._path.write_text("", encoding="utf-8")

    def write(self, **line: Any) -> None:
        with self._lock, self._path.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line) + "\n")


def wait(kind: str, number: int, settings: dict[str, Any], log: Log) -> None:
    """Run one client, reconnecting until the process is terminated."""
    for generation in itertools.count():
        hold(kind, f"patience.{kind}.{number}.{generation}", settings, log)
        if "heartbeat" in settings:
            return
        time.sleep(BACK_OFF)


def hold(kind: str, name: str, settings: dict[str, Any], log: Log) -> None:
    """Keep one connection until it ends. A connection that cannot be opened is not logged."""
    try:
        wire, proposed = opened(settings, name)
    except (OSError, HandshakeFailed, struct.error):
        return
    heartbeat = settings.get("heartbeat", proposed)
    about = {"kind": kind, "name": name, "opened": time.monotonic(), "heartbeat": heartbeat, "proposed": proposed}
    log.write(**about, cut=None, why="")
    every = heartbeat / 2 if kind == "idle" and heartbeat else None
    is_limited = kind == "silent" or "heartbeat" in settings
    why = read_until_closed(wire, every, float(settings["give_up"]) if is_limited else None)
    log.write(**about, cut=time.monotonic(), why=why)


def main(settings_path: str, log_path: str) -> None:
    path = Path(settings_path)
    settings = json.loads(path.read_text(encoding="utf-8"))
    path.unlink()
    log = Log(Path(log_path))
    for kind in ("idle", "silent"):
        for number in range(int(settings[kind])):
            threading.Thread(target=wait, args=(kind, number, settings, log)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
