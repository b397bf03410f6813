"""Ordinary clients: a publisher and a consumer as a textbook has them, which show what an application would suffer.

They accept the broker's heartbeat, and have no keepalive and no timers. They reconnect only after an error or a
cancellation. They share no code with the tuned clients, so that none of the timers of those can rescue them.

A client that has waited for too long *probes*: it opens a second channel on its connection, to see whether that one is
served. Its own channel is left alone. A probe also reveals a dead connection, which is recorded as found by a probe.
"""

from __future__ import annotations

import itertools
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

import pika
from pika.exceptions import AMQPHeartbeatTimeout, NoFreeChannels, StreamLostError

from .. import message
from ..ledger import Bitmap, Ledger, StreamLedger
from ..meter import Meter
from .connection import Client, ConnectionTarget, format_error
from .stall import CATCH_UP, CONSUMER, DIRECT_PUBLISHER, PUBLISHER, Stall

# All times are in seconds.
TICK = 0.05  # between two messages
RECONNECT_PAUSE = 0.5
CLOSE_TIMEOUT = 0.5
PROBE_TIMEOUT = 3.0
RESET_WITHIN = 1.0  # a connection that ends so soon after a probe has begun was dead already

PREFETCH = 50
MESSAGE_SIZE = 64
MIN_UNDELIVERED = 20
"""Fewer confirms than this do not prove that the consumer has something to receive."""
PERSISTENT = pika.BasicProperties(delivery_mode=2)


@dataclass
class _Probe:
    """A second channel. It has no ``channel`` until the broker has opened that."""

    began: float
    channel: Any = None


class OrdinaryClient(Client, ABC):
    """What the publisher and the consumer share: one connection at a time, and the watch for a hang."""

    kind: str
    """What its progress is called in the meter."""
    role: str

    def __init__(self, target: ConnectionTarget, ledger: Ledger, meter: Meter, queue: str, limit: float) -> None:
        super().__init__(self.role, target)
        self.ledger = ledger
        self.meter = meter
        self.queue = queue
        self.limit = limit
        self.probe_after = max(limit - CATCH_UP, limit / 2)
        """The seconds without progress after which it probes. A hang is then known as soon as the limit passes."""

        self.heartbeat: int | None = None  # as negotiated
        self.progress = 0
        self.hangs: list[dict[str, Any]] = []
        self.lags: list[dict[str, Any]] = []
        self.lost_connections: list[dict[str, Any]] = []
        self._is_witness = True  # whether its waits are still recorded

        # The state of the current connection
        self._connection: Any = None
        self._opened_at: float | None = None
        self._progressed_at: float | None = None
        self._probe_opened_at = 0.0
        self._nacks = 0  # since the last progress
        self._stall: Stall | None = None
        self._probe: _Probe | None = None

    def describe(self) -> dict[str, Any]:
        stall = self._stall
        probe = self._probe
        return {
            "alive": self.is_alive(),
            "connected": self._opened_at is not None,
            "has_connected": self.heartbeat is not None,
            "progress": self.progress,
            "hangs": stall is not None and stall.is_hang,
            "has_hung": bool(self.hangs),
            "is_silent": probe is not None and probe.channel is None,
        }

    def stop(self) -> None:
        self.meter.end(self.name, self.kind)
        super().stop()

    def run(self) -> None:
        self.meter.begin(self.name, self.kind)
        while self._should_run():
            self._run_connection()
            self.stopping.wait(RECONNECT_PAUSE)

    def _run_connection(self) -> None:
        endpoint = self.target.next()
        self._connection = pika.SelectConnection(
            endpoint.build_default_parameters(f"{self.name} in {endpoint.vhost}"),
            on_open_callback=partial(self._on_open, time.monotonic(), endpoint.peer),
            on_open_error_callback=partial(self._on_open_error, time.monotonic(), endpoint.peer),
            on_close_callback=self._on_close,
        )
        self._connection.ioloop.call_later(TICK, self._tick)
        self._connection.ioloop.start()
        self._connection.ioloop.close()

    def _on_open(self, began: float, peer: str, connection: Any) -> None:
        if self._is_witness:
            self.meter.record_attempt(self.name, began, ok=True, error="", peer=peer)
        self.heartbeat = connection.params.heartbeat
        self._opened_at = time.monotonic()
        self._progressed_at = None
        self._nacks = 0
        self._forget_channel()
        connection.channel(on_open_callback=self._on_channel_open)

    def _on_open_error(self, began: float, peer: str, connection: Any, error: BaseException) -> None:
        if self._is_witness:
            self.meter.record_attempt(self.name, began, ok=False, error=format_error(error), peer=peer)
        self._on_close(connection, error)

    def _on_channel_open(self, channel: Any) -> None:
        channel.add_on_close_callback(lambda _channel, _reason: self._close())
        self._use_channel(channel)

    def _close(self) -> None:
        if not self._connection.is_closing and not self._connection.is_closed:
            self._connection.close()

    def _abort(self) -> None:
        """End a connection whose broker does not answer the close. pika has no public way to do that."""
        if self._connection._transport:
            self._connection._transport.abort()

    def _on_close(self, connection: Any, reason: BaseException) -> None:
        if self._opened_at is not None and self._should_run() and self._is_witness:
            self._record_lost_connection(self._progressed_at or self._opened_at, reason)
        self._end_stall()
        self._opened_at = None
        connection.ioloop.stop()

    def _record_lost_connection(self, last_progress: float, reason: BaseException) -> None:
        """Record the end of a connection, unless the broker or the client has closed it in order."""
        if not isinstance(reason, (AMQPHeartbeatTimeout, StreamLostError)):
            return
        now = time.monotonic()
        probe = self._probe
        was_probed = probe is not None and probe.channel is None and now - probe.began <= RESET_WITHIN
        self.lost_connections.append(
            {
                "role": self.name,
                "start": last_progress,
                "end": now,
                "was_probed": was_probed,
                "answered_at": self._probe_opened_at,
            }
        )

    def _tick(self) -> None:
        if not self._should_run():
            self._close()
            self._connection.ioloop.call_later(CLOSE_TIMEOUT, self._abort)
            return
        if self._connection.is_open:
            self._work()
            if self._is_witness:
                self._watch(time.monotonic())
        self._connection.ioloop.call_later(TICK, self._tick)

    def _record_progress(self, latencies: list[float]) -> None:
        self._end_stall()
        self._progressed_at = time.monotonic()
        self._nacks = 0
        self.progress += 1
        if self._is_witness and not self.stopping.is_set():
            self.meter.record_progress(self.name, self.kind, 1, latencies)

    def _watch(self, now: float) -> None:
        """Probe if the client has waited for long enough, and give up a probe that is not served."""
        if self._stall is None:
            since = self._find_start_of_wait()
            if since is None:
                return
            self._stall = Stall(since, self.limit)

        if self._probe is None:
            if self._stall.is_probe_due(now, after=self.probe_after):
                self._start_probe(self._stall, now)
        elif self._probe.channel is not None and now - self._probe.began > PROBE_TIMEOUT:
            self._end_probe()
            self._stall.record_unserved_probe(now)

    def _start_probe(self, stall: Stall, now: float) -> None:
        self._probe = _Probe(began=now)
        try:
            self._connection.channel(on_open_callback=partial(self._on_probe_open, self._probe))
        except NoFreeChannels:
            self._probe = None
            stall.record_unserved_probe(now)

    def _on_probe_open(self, probe: _Probe, channel: Any) -> None:
        if probe is not self._probe:  # the wait has ended meanwhile
            channel.close()
            return
        probe.channel = channel
        self._probe_opened_at = time.monotonic()
        self._use_probe(channel, partial(self._on_probe_served, probe))

    def _on_probe_served(self, probe: _Probe) -> None:
        stall = self._stall
        if probe is not self._probe or stall is None:
            return
        self._end_probe()
        stall.record_served_probe(time.monotonic())
        if stall.is_hang:
            self.hangs.append(
                {
                    "role": self.name,
                    "opened": self._opened_at,
                    "start": stall.since,
                    "end": time.monotonic(),
                    "is_over": False,
                    "was_served": self._progressed_at is not None,
                    "nacks": self._nacks,
                    "unserved_until": stall.unserved_until,
                }
            )

    def _end_probe(self) -> None:
        if self._probe is not None and self._probe.channel is not None and self._probe.channel.is_open:
            self._probe.channel.close()
        self._probe = None

    def _end_stall(self) -> None:
        stall = self._stall
        if stall is not None and stall.is_hang:
            is_over = self._is_witness and self._should_run()
            self.hangs[-1].update(end=time.monotonic(), is_over=is_over, nacks=self._nacks)
        elif stall is not None and stall.is_probe_served:
            start = max(stall.since, stall.unserved_until)
            self.lags.append({"role": self.name, "start": start, "end": time.monotonic()})
        self._stall = None
        self._end_probe()

    @abstractmethod
    def _forget_channel(self) -> None:
        """Discard the state that belongs to the channel of the last connection."""

    @abstractmethod
    def _use_channel(self, channel: Any) -> None:
        """Begin the client's work on its own channel."""

    @abstractmethod
    def _use_probe(self, channel: Any, on_served: Callable[[], None]) -> None:
        """Do the client's work once on a second channel."""

    def _work(self) -> None:
        """Do what is due at each tick."""

    @abstractmethod
    def _find_start_of_wait(self) -> float | None:
        """Return since when the client has had a right to progress on this connection, or None if it has none."""


class OrdinaryPublisher(OrdinaryClient):
    """Publishes one persistent message at a time, and waits for its answer. After a nack it keeps its channel."""

    kind = "publish"
    role = PUBLISHER

    def __init__(self, target: ConnectionTarget, ledger: Ledger, meter: Meter, queue: str, limit: float) -> None:
        super().__init__(target, ledger, meter, queue, limit)
        self.stream = ledger.stream(self.role, queue)
        self._probes = ledger.stream(f"probes of {self.role}", queue)
        self._channel: Any = None
        self._unanswered: int | None = None  # the number of that message

    def _forget_channel(self) -> None:
        self._channel = None
        self._unanswered = None

    def _use_channel(self, channel: Any) -> None:
        def on_ready(_frame: Any) -> None:
            self._channel = channel

        channel.add_on_return_callback(self._on_return)
        channel.confirm_delivery(self._on_answer, callback=on_ready)

    def _work(self) -> None:
        if self._channel is not None and self._channel.is_open and self._unanswered is None:
            self._unanswered = self._publish(self._channel, self.stream)

    def _publish(self, channel: Any, stream: StreamLedger) -> int:
        number = stream.attempt()
        header = message.build_header(stream.name)
        body = message.body(header, number, time.monotonic(), MESSAGE_SIZE, self.ledger.load.encode())
        channel.basic_publish("", self.queue, body, PERSISTENT, mandatory=True)
        return number

    def _on_return(self, _channel: Any, _method: Any, _properties: Any, body: bytes) -> None:
        self.stream.record_return(message.parse(body).number)

    def _on_answer(self, frame: Any) -> None:
        number = self._unanswered
        self._unanswered = None
        if number is None:
            return
        if not isinstance(frame.method, pika.spec.Basic.Ack):
            self.stream.nack(number)
            self._nacks += 1
        elif self.stream.confirm(number):
            self._record_progress([])

    def _use_probe(self, channel: Any, on_served: Callable[[], None]) -> None:
        returned: list[object] = []

        def on_answer(frame: Any) -> None:
            if isinstance(frame.method, pika.spec.Basic.Ack) and not returned:
                on_served()

        def on_ready(_frame: Any) -> None:
            if channel.is_open:
                self._publish(channel, self._probes)

        channel.add_on_return_callback(lambda _channel, method, _properties, _body: returned.append(method))
        channel.confirm_delivery(on_answer, callback=on_ready)

    def _find_start_of_wait(self) -> float | None:
        return self._progressed_at or self._opened_at


class DirectPublisher(OrdinaryPublisher):
    """A publisher on a chosen broker, where a balancer might not put one. It ends with its first connection."""

    role = DIRECT_PUBLISHER

    def run(self) -> None:
        while self._should_run() and self.heartbeat is None:
            self._run_connection()
            self.stopping.wait(RECONNECT_PAUSE)


class OrdinaryConsumer(OrdinaryClient):
    """Acknowledges each message as it arrives. It sends nothing else, so only a heartbeat reveals a dead connection."""

    kind = "deliver"
    role = CONSUMER

    def __init__(self, target: ConnectionTarget, ledger: Ledger, meter: Meter, queue: str, limit: float) -> None:
        super().__init__(target, ledger, meter, queue, limit)
        self._published = ledger.stream(PUBLISHER, queue)
        self._confirmed_at_last_delivery = 0
        self._is_rescue_requested = False

    def rescue(self) -> None:
        """Make its thread end the record of its waits, and reconnect, so that it can fetch the remaining messages."""
        self._is_rescue_requested = True

    def _work(self) -> None:
        if self._is_rescue_requested and self._is_witness:
            self._is_witness = False
            self.meter.end(self.name, self.kind)
            self._end_stall()
            self._close()
            self._connection.ioloop.call_later(CLOSE_TIMEOUT, self._abort)

    def _forget_channel(self) -> None:
        self._confirmed_at_last_delivery = self._published.counts["confirmed"]

    def _use_channel(self, channel: Any) -> None:
        channel.add_on_cancel_callback(lambda _frame: self._close())
        channel.basic_qos(prefetch_count=PREFETCH)
        channel.basic_consume(self.queue, self._on_message)

    def _on_message(self, channel: Any, method: Any, _properties: Any, body: bytes) -> None:
        latencies = self._acknowledge(channel, method, body)
        self._confirmed_at_last_delivery = self._published.counts["confirmed"]
        self._record_progress(latencies)

    def _acknowledge(self, channel: Any, method: Any, body: bytes) -> list[float]:
        """Record and acknowledge a message. Return its latency, unless it is a duplicate."""
        stream, number, load, sent_at_micros = message.parse(body)
        is_first = self.ledger.arrive(stream, number, method.redelivered, body, self.name, load)
        if channel.is_open:
            channel.basic_ack(method.delivery_tag)
        return [time.monotonic() - sent_at_micros / 1e6] if is_first else []

    def _use_probe(self, channel: Any, on_served: Callable[[], None]) -> None:
        def on_message(channel: Any, method: Any, _properties: Any, body: bytes) -> None:
            self._acknowledge(channel, method, body)
            on_served()

        channel.basic_qos(prefetch_count=1)
        channel.basic_consume(self.queue, on_message)

    def _find_start_of_wait(self) -> float | None:
        undelivered = self._published.counts["confirmed"] - self._confirmed_at_last_delivery
        return time.monotonic() if undelivered >= MIN_UNDELIVERED else None


class OrdinaryPair:
    """The publisher and the consumer of one queue, with a ledger and a meter of their own."""

    def __init__(self, target: ConnectionTarget, request: dict[str, Any]) -> None:
        self.ledger = Ledger("ordinary")
        self.meter = Meter()
        queue = str(request["queue"])
        self.publisher = OrdinaryPublisher(target.at(None), self.ledger, self.meter, queue, request["publishing"])
        self.consumer = OrdinaryConsumer(target.at(None), self.ledger, self.meter, queue, request["delivery"])
        self.clients: list[OrdinaryClient] = [self.publisher, self.consumer]
        self._direct: DirectPublisher | None = None

    def add_direct_publisher(self, target: ConnectionTarget) -> DirectPublisher:
        """Return a further publisher to the queue. Its waits are no outage of the service, so they are not kept."""
        self._direct = DirectPublisher(target, self.ledger, Meter(), self.publisher.queue, self.publisher.limit)
        self.clients.append(self._direct)
        return self._direct

    def set_probe_delay(self, seconds: float) -> None:
        for client in self.clients:
            client.probe_after = seconds

    def describe(self, missing_below: int) -> dict[str, Any]:
        stream = self.publisher.stream
        missing = (stream.missing() & Bitmap.first(missing_below)).count()
        if self._direct is not None and not self._direct.is_alive():
            missing += self._direct.stream.missing().count()
        return {
            "roles": {client.name: client.describe() for client in self.clients},
            "heartbeat": self.consumer.heartbeat,
            "attempted": stream.attempted,
            "missing": missing,
        }

    def dump(self) -> dict[str, Any]:
        hangs = itertools.chain.from_iterable(client.hangs for client in self.clients)
        return {
            **self.ledger.dump(),
            **self.meter.dump(),
            "hangs": list(hangs),
            "lags": [*self.publisher.lags, *self.consumer.lags],
            "lost_connections": [*self.publisher.lost_connections, *self.consumer.lost_connections],
        }
