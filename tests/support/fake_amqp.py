"""An AMQP server on loopback that accepts connections, and confirms and delivers messages through the default exchange."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections import defaultdict, deque

from pika import frame, spec

REPLIES = {
    spec.Connection.Open: spec.Connection.OpenOk(),
    spec.Connection.Close: spec.Connection.CloseOk(),
    spec.Channel.Open: spec.Channel.OpenOk(),
    spec.Channel.Close: spec.Channel.CloseOk(),
    spec.Confirm.Select: spec.Confirm.SelectOk(),
    spec.Basic.Qos: spec.Basic.QosOk(),
}


class FakeAmqp:
    """``clients`` maps connection names to their writers. It refuses connections beyond ``most``, and is mute if ``is_silent``."""

    def __init__(self) -> None:
        self.clients, self.most, self.is_silent = {}, 10_000, False
        self.queues, self._consumers, self._tag = defaultdict(deque), {}, 0
        self._loop = asyncio.new_event_loop()
        self._server = self._loop.run_until_complete(asyncio.start_server(self._serve, "127.0.0.1", 0, backlog=2000))
        self.port = self._server.sockets[0].getsockname()[1]
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()

    def drop_all(self) -> None:
        self._loop.call_soon_threadsafe(lambda: [writer.transport.abort() for writer in list(self.clients.values())])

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
        name, queue, published = None, "", 0
        with contextlib.suppress(asyncio.IncompleteReadError, OSError), contextlib.closing(writer):
            await reader.readexactly(8)
            capabilities = {"capabilities": {"publisher_confirms": True, "basic.nack": True}}
            _send(writer, 0, spec.Connection.Start(server_properties=capabilities))
            while True:
                header = await reader.readexactly(7)
                one = frame.decode_frame(header + await reader.readexactly(int.from_bytes(header[3:], "big") + 1))[1]
                method, channel = getattr(one, "method", None), one.channel_number
                if isinstance(one, frame.Heartbeat) and not self.is_silent:
                    writer.write(one.marshal())
                elif isinstance(method, spec.Connection.StartOk):
                    if len(self.clients) >= self.most:
                        _send(writer, 0, spec.Connection.Close(530, "connection limit is reached", 0, 0))
                        break
                    self.clients[name := method.client_properties.get("connection_name")] = writer
                    _send(writer, 0, spec.Connection.Tune(2047, 131072, 60))
                elif isinstance(method, spec.Basic.Publish):
                    queue = method.routing_key
                elif isinstance(one, frame.Body):
                    self.queues[queue].append(one.fragment)
                    _send(writer, channel, spec.Basic.Ack(published := published + 1))
                    self._deliver(queue)
                elif isinstance(method, spec.Basic.Consume):
                    tag = method.consumer_tag or "tag"
                    _send(writer, channel, spec.Basic.ConsumeOk(tag))
                    self._consumers[method.queue] = writer, channel, tag
                    self._deliver(method.queue)
                elif isinstance(method, spec.Basic.Cancel):
                    _send(writer, channel, spec.Basic.CancelOk(method.consumer_tag))
                elif type(method) in REPLIES:
                    _send(writer, channel, REPLIES[type(method)])
        self.clients.pop(name, None)

    def _deliver(self, queue: str) -> None:
        while queue in self._consumers and self.queues[queue]:
            (writer, channel, tag), body = self._consumers[queue], self.queues[queue].popleft()
            self._tag += 1
            _send(writer, channel, spec.Basic.Deliver(tag, self._tag, False, "", queue))
            writer.write(frame.Header(channel, len(body), spec.BasicProperties()).marshal())
            writer.write(frame.Body(channel, body).marshal())


def _send(writer, channel, method) -> None:
    writer.write(frame.Method(channel, method).marshal())
