"""A minimal AMQP server on loopback, which confirms and delivers messages through the default exchange."""

from __future__ import annotations

import asyncio
import contextlib
import struct
import threading
from collections import Counter, defaultdict, deque

from pika import frame, spec

PROTOCOL_HEADER_SIZE = 8
FRAME_HEADER = struct.Struct(">BHI")  # type, channel, payload size
REPLIES = {
    spec.Connection.Open: spec.Connection.OpenOk(),
    spec.Connection.Close: spec.Connection.CloseOk(),
    spec.Channel.Open: spec.Channel.OpenOk(),
    spec.Channel.Close: spec.Channel.CloseOk(),
    spec.Confirm.Select: spec.Confirm.SelectOk(),
    spec.Basic.Qos: spec.Basic.QosOk(),
}


class FakeAmqp:
    """The server, which runs in its own thread until it is closed.

    ``clients`` maps connection names to their writers. The server accepts at most ``most`` connections, and answers no
    heartbeats while ``is_silent`` is true.

    A channel is a connection's name and a number. One that is in ``wedged`` gets no confirm or delivery, and one in
    ``nacking`` only nacks. A connection whose name is in ``dead`` is served no more, and is reset at its next frame.
    """

    def __init__(self) -> None:
        self.clients = {}
        self.most = 10_000
        self.is_silent = False
        self.queues = defaultdict(deque)
        self.wedged = set()
        self.nacking = set()
        self.dead = set()
        self._consumers = defaultdict(list)
        self._tag = 0
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(asyncio.start_server(self._serve, "127.0.0.1", 0, backlog=2000))
        self.port = self._server.sockets[0].getsockname()[1]
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def drop_all(self) -> None:
        def abort_connections() -> None:
            for writer in list(self.clients.values()):
                writer.transport.abort()

        self._loop.call_soon_threadsafe(abort_connections)

    def close(self) -> None:
        async def end() -> None:
            self._server.close()
            if tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                await asyncio.wait(tasks, timeout=5)

        self.drop_all()
        asyncio.run_coroutine_threadsafe(end(), self._loop).result()
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _serve(self, reader, writer) -> None:
        name = None
        queue = ""
        published = Counter()  # by channel
        with contextlib.suppress(asyncio.IncompleteReadError, OSError), contextlib.closing(writer):
            await reader.readexactly(PROTOCOL_HEADER_SIZE)
            capabilities = {"capabilities": {"publisher_confirms": True, "basic.nack": True}}
            _send(writer, 0, spec.Connection.Start(server_properties=capabilities))
            while True:
                received = await _read_frame(reader)
                method = getattr(received, "method", None)
                channel = received.channel_number
                if name in self.dead:
                    self.dead.remove(name)
                    writer.transport.abort()
                    break
                if isinstance(received, frame.Heartbeat) and not self.is_silent:
                    writer.write(received.marshal())
                elif isinstance(method, spec.Connection.StartOk):
                    if len(self.clients) >= self.most:
                        _send(writer, 0, spec.Connection.Close(530, "connection limit is reached", 0, 0))
                        break
                    name = method.client_properties.get("connection_name")
                    self.clients[name] = writer
                    _send(writer, 0, spec.Connection.Tune(channel_max=2047, frame_max=131072, heartbeat=60))
                elif isinstance(method, spec.Basic.Publish):
                    queue = method.routing_key
                elif isinstance(received, frame.Body):
                    published[channel] += 1
                    self._enqueue(name, writer, channel, published[channel], queue, received.fragment)
                else:
                    if isinstance(method, spec.Channel.Close):
                        del published[channel]
                    self._reply(name, writer, channel, method)
        if self.clients.get(name) is writer:  # the client may have reconnected under the same name
            del self.clients[name]

    def _enqueue(self, name, writer, channel, tag, queue, body) -> None:
        if (name, channel) in self.nacking:
            _send(writer, channel, spec.Basic.Nack(tag))
        elif (name, channel) not in self.wedged:
            self.queues[queue].append(body)
            _send(writer, channel, spec.Basic.Ack(tag))
            self._deliver(queue)

    def _reply(self, name, writer, channel, method) -> None:
        if isinstance(method, spec.Basic.Consume):
            tag = method.consumer_tag or "tag"
            _send(writer, channel, spec.Basic.ConsumeOk(tag))
            self._consumers[method.queue].append((name, writer, channel, tag))
            self._deliver(method.queue)
        elif isinstance(method, spec.Basic.Cancel):
            for consumers in self._consumers.values():
                consumers[:] = [consumer for consumer in consumers if consumer[3] != method.consumer_tag]
            _send(writer, channel, spec.Basic.CancelOk(method.consumer_tag))
        elif type(method) in REPLIES:
            _send(writer, channel, REPLIES[type(method)])

    def _deliver(self, queue: str) -> None:
        """Deliver the queue's messages to the latest consumer that can be served."""
        consumers = []
        for name, writer, channel, tag in self._consumers[queue]:
            if (name, channel) not in self.wedged and name not in self.dead and not writer.is_closing():
                consumers.append((writer, channel, tag))
        while consumers and self.queues[queue]:
            writer, channel, tag = consumers[-1]
            body = self.queues[queue].popleft()
            self._tag += 1
            _send(writer, channel, spec.Basic.Deliver(tag, self._tag, False, "", queue))
            writer.write(frame.Header(channel, len(body), spec.BasicProperties()).marshal())
            writer.write(frame.Body(channel, body).marshal())


async def _read_frame(reader) -> frame.Frame:
    header = await reader.readexactly(FRAME_HEADER.size)
    _, _, payload_size = FRAME_HEADER.unpack(header)
    rest = await reader.readexactly(payload_size + spec.FRAME_END_SIZE)
    _, decoded = frame.decode_frame(header + rest)
    return decoded


def _send(writer, channel, method) -> None:
    writer.write(frame.Method(channel, method).marshal())
