"""Many idle clients in one thread.

Each opens a connection and a channel, exchanges heartbeats and reconnects when it fails. They speak AMQP directly,
because pika starts a thread for each connection attempt.
"""

from __future__ import annotations

import asyncio
import contextlib
import resource
import socket
import struct
from typing import Any

from pika import frame, spec

from . import proxy_header
from .connection import CONNECT, Client, ConnectionTarget, back_off, format_error
from .tls import create_unverified_context
from .watchdog import DEAD_PATH

HANDSHAKE = 15.0  # seconds; a client that gave up sooner would add to the storm that delays it
RAMP = 500  # first connections per second
SPARE_FILES = 256  # for the other clients of the process
FRAME_HEADER = struct.Struct(">BHI")  # type, channel, size of the payload
HEARTBEAT = frame.Heartbeat().marshal()
CLOSE = frame.Method(0, spec.Connection.Close(reply_code=200, reply_text="", class_id=0, method_id=0)).marshal()


class Crowd(Client):
    """Holds ``count`` connections.

    Each is named ``ROLE.CLIENT.ATTEMPT``, which tells it from a stale one at the broker.
    """

    def __init__(self, role: str, target: ConnectionTarget, count: int) -> None:
        super().__init__(role, target)
        max_connections = _allow_files(count + SPARE_FILES) - SPARE_FILES
        self.count = min(count, max_connections)
        self.error = ""  # the latest of any client
        if self.count < count:
            self.error = f"the load client may open only {self.count} connections (ulimit -n)"
        self.names: dict[int, str] = {}  # of the open connections, by client
        self._tls = create_unverified_context() if target.tls else None

    def run(self) -> None:
        asyncio.run(self._run_clients())

    async def _run_clients(self) -> None:
        clients = [asyncio.create_task(self._run_client(number)) for number in range(self.count)]
        while self._should_run():
            await asyncio.sleep(0.1)
        self.stopping.set()
        for client in clients:
            client.cancel()
        await asyncio.gather(*clients, return_exceptions=True)

    async def _run_client(self, number: int) -> None:
        await asyncio.sleep(number / RAMP)
        attempt = 0
        failures = 0
        while not self.stopping.is_set():
            attempt += 1
            try:
                await self._hold_connection(number, f"{self.name}.{number}.{attempt}")
            except Exception as error:  # retry whatever the cause
                self.error = format_error(error)
            was_connected = self.names.pop(number, None) is not None
            failures = 0 if was_connected else failures + 1
            await asyncio.sleep(back_off(failures))

    async def _hold_connection(self, number: int, name: str) -> None:
        target = self.target.next()
        opening = proxy_header.open_stream(target.host, target.port, self._tls)
        reader, writer = await asyncio.wait_for(opening, HANDSHAKE if self._tls else CONNECT)
        try:
            await asyncio.wait_for(self._shake_hands(reader, writer, name), HANDSHAKE)
            # Heartbeats cannot fill the peer's window, so the kernel's timeout is safe here, and needs no thread.
            tcp_socket = writer.get_extra_info("socket")
            tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(DEAD_PATH * 1000))
            self.names[number] = name
            heartbeats = asyncio.create_task(self._send_heartbeats(writer))
            try:
                while not self.stopping.is_set():
                    await asyncio.wait_for(_receive(reader), 2 * target.heartbeat)
            finally:
                heartbeats.cancel()
        finally:
            if self.stopping.is_set() and not writer.is_closing():
                writer.write(CLOSE)
            writer.transport.abort()

    async def _shake_hands(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, name: str) -> None:
        def send(method: Any, channel: int = 0) -> None:
            writer.write(frame.Method(channel, method).marshal())

        async def expect(kind: type) -> Any:
            while True:
                method = await _receive(reader)
                if isinstance(method, kind):
                    return method

        target = self.target
        writer.write(frame.ProtocolHeader().marshal())
        await expect(spec.Connection.Start)
        send(spec.Connection.StartOk({"connection_name": name}, "PLAIN", f"\0{target.user}\0{target.password}"))
        tune = await expect(spec.Connection.Tune)
        send(spec.Connection.TuneOk(tune.channel_max, tune.frame_max, target.heartbeat))
        send(spec.Connection.Open(target.vhost))
        await expect(spec.Connection.OpenOk)
        send(spec.Channel.Open(), channel=1)
        await expect(spec.Channel.OpenOk)

    async def _send_heartbeats(self, writer: asyncio.StreamWriter) -> None:
        while True:
            await asyncio.sleep(self.target.heartbeat / 2)
            writer.write(HEARTBEAT)


async def _receive(reader: asyncio.StreamReader) -> Any:
    """Return the method of the next frame, or None for a heartbeat. Raise ConnectionError if the broker closes."""
    try:
        header = await reader.readexactly(FRAME_HEADER.size)
        _type, _channel, size = FRAME_HEADER.unpack(header)
        rest = await reader.readexactly(size + spec.FRAME_END_SIZE)
    except asyncio.IncompleteReadError:
        raise ConnectionError("closed by the peer") from None

    _, decoded = frame.decode_frame(header + rest)
    method = getattr(decoded, "method", None)
    if isinstance(method, spec.Connection.Close):
        raise ConnectionError(method.reply_text)
    return method


def _allow_files(wanted: int) -> int:
    """Raise the soft limit of open files to at least ``wanted`` if the hard limit allows it, and return the result."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft < wanted:
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(wanted, hard), hard))
    soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return soft
