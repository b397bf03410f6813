"""Consumers with manual acknowledgements. They reconnect and resubscribe automatically, and report each time."""

from __future__ import annotations

import contextlib
import threading
import time
from dataclasses import dataclass, field
from typing import Any

import pika

from .. import message, sabotage
from ..events import ClientEventKind
from ..ledger import Ledger
from ..meter import Meter
from ..wire import event
from .connection import Client, ConnectionTarget, back_off, close_quietly, format_error
from .connector import Connector
from .watchdog import Watchdog

SUBSCRIBED_WITHIN = 3.0  # seconds
POLL_INTERVAL = 0.1
DELIVERY_TIMEOUT = 15.0
"""Seconds to wait for a delivery. In measurements, deliveries resumed within 11 s of a leader's death."""
MIN_UNDELIVERED = 20
"""Fewer confirms than this prove no starvation: they may be late ones for messages that were delivered."""
OFFSET = "x-stream-offset"


def _is_rerouted(headers: dict[str, Any]) -> bool:
    """Return whether a message says that it was dead-lettered, or copied to further queues."""
    return "x-death" in headers or "CC" in headers


class Starvation:
    """Detects a queue that confirms messages but delivers none."""

    def __init__(self) -> None:
        self._delivered: int | None = None  # at the previous call
        self._confirmed_at_last_delivery = 0
        self._starved_since: float | None = None

    def lasts(self, confirmed: int, delivered: int, now: float) -> bool:
        """Return whether deliveries have been missing for too long.

        Call it repeatedly with the queue's current counts.
        """
        if delivered != self._delivered:
            self._delivered = delivered
            self._confirmed_at_last_delivery = confirmed
            self._starved_since = None
        if confirmed - self._confirmed_at_last_delivery < MIN_UNDELIVERED:
            return False
        if self._starved_since is None:
            self._starved_since = now
        return now - self._starved_since > DELIVERY_TIMEOUT


@dataclass(frozen=True)
class ConsumerOptions:
    """How a consumer subscribes, and what it does with its messages."""

    queue: str
    prefetch: int
    exclusive: bool
    owns_queue: bool
    """Whether it declares its queue, as an exclusive queue of its connection."""
    arguments: dict[str, Any]
    ack: bool
    """Whether it uses manual acknowledgements."""
    hold: bool
    """Whether it acknowledges nothing until ``Consumer.release``."""
    work: float
    """The seconds that it spends on each message, during which it does not read from its connection."""
    follow: bool
    """Whether its queue may also receive messages that were published to other queues, such as dead letters."""
    resume: bool
    """Whether it reads a stream queue from where this workload's last consumer stopped, and skips older messages."""
    timed: bool
    """Whether its waits count as stalls."""
    reconnect: bool
    time_limit: float | None
    """The seconds after which it stops in any case."""

    @classmethod
    def from_request(cls, request: dict[str, Any]) -> ConsumerOptions:
        """Read a ``consume`` request."""
        return cls(
            queue=str(request["queue"]),
            prefetch=int(request.get("prefetch", 200)),
            exclusive=bool(request.get("exclusive", False)),
            owns_queue=bool(request.get("owns_queue", False)),
            arguments=dict(request.get("arguments") or {}),
            ack=bool(request.get("ack", True)),
            hold=bool(request.get("hold", False)),
            work=float(request.get("work", 0)),
            follow=bool(request.get("follow", False)),
            resume=bool(request.get("resume", False)),
            timed=bool(request.get("timed", True)),
            reconnect=bool(request.get("reconnect", True)),
            time_limit=request.get("longest"),
        )


@dataclass
class _ChannelSubscription:
    """The state that a consumer discards when it subscribes again. Delivery tags are valid on one channel only."""

    number: int
    began: float = field(default_factory=time.monotonic)
    first_delivery_due: bool = False  # whether the next delivery is reported as an event
    was_cancelled: bool = False
    last_held_tag: int | None = None
    tag_to_ack: int | None = None
    starvation: Starvation = field(default_factory=Starvation)


class Consumer(Client):
    """A consumer that records each delivery in the ledger before acknowledging it, in one batch per poll.

    It reconnects if its queue confirms messages for 15 s but delivers none, because the broker may consider it served.
    If it subscribes to a stream queue with an offset, it resubscribes at the offset after its last message. When it
    stops, its unacknowledged messages are requeued.

    Each subscription is a *session* in the ledger. The messages that a session holds unacknowledged when it ends are
    *owed*: the broker must deliver them again.
    """

    def __init__(
        self,
        role: str,
        ledger: Ledger,
        lock: threading.Lock,
        target: ConnectionTarget,
        meter: Meter,
        request: dict[str, Any],
    ) -> None:
        options = ConsumerOptions.from_request(request)
        super().__init__(role, target, options.time_limit)
        self.options = options
        self.ledger = ledger
        self.lock = lock
        self.meter = meter
        self._role = role  # the same as ``name``, but cheaper to read for each message

        self.queue = options.queue
        self.hold = options.hold  # until the release
        self.arguments = dict(options.arguments)  # a stream queue's offset in them advances
        if self.options.resume:
            self.arguments[OFFSET] = ledger.offsets.get((target.vhost, self.queue), "first")

        self.connected = False
        self.last_arrival = time.monotonic()
        self.last_size = 0
        self.arrived = 0
        self.held = 0
        self._was_connected = False
        self._is_workload_over = False
        self._release_requested = False
        self._subscription = _ChannelSubscription(number=0)
        self._is_subscribing = False

    @property
    def is_stuck(self) -> bool:
        """Whether its queue does not answer the subscription, as when the queue has no leader."""
        return self._is_subscribing and time.monotonic() - self._subscription.began > SUBSCRIBED_WITHIN

    def run(self) -> None:
        if self.options.timed and not self.hold:  # a holding consumer stops at its prefetch limit, which is not a stall
            self.meter.begin(self.name, "deliver")
        connector = Connector(self, self.meter, pika.BlockingConnection)
        while connection := connector.connect(self._should_run):
            self._use_connection(connection)
            if not self.options.reconnect:
                break
            self.stopping.wait(back_off(0))
        self.meter.end(self.name, "deliver")
        connector.join()

    def _use_connection(self, connection: pika.BlockingConnection) -> None:
        """Consume under a watchdog for as long as the connection works, and then close it."""
        watchdog = Watchdog(connection, self.name, self.meter, is_armed=self.options.reconnect)
        error = self._serve(connection)
        self.connected = False
        if self._should_run():  # the connection has failed or starved, so closing it may hang
            watchdog.give_up()
        close_quietly(connection)
        watchdog.stop(error)

    def end(self) -> None:
        """Stop consuming because the workload is over."""
        self._is_workload_over = True
        self.stop()

    def release(self) -> int:
        """Make the consumer's thread acknowledge all held and future messages. Return the number that it holds.

        They count as owed until the session proves to be alive, because the broker requeues them if it is not.
        """
        with self.lock:
            self.ledger.owe(self._session)
        self._release_requested = True
        return self.held

    @property
    def _session(self) -> str:
        return f"{self.name}#{self._subscription.number}"

    def _acknowledge_held(self, channel: Any) -> None:
        """Acknowledge up to the last held message; later ones are not in the ledger yet.

        A round trip comes first, because an acknowledgement sent on a dead connection has no effect.
        """
        self._release_requested = False
        self.hold = False
        if self.held:
            channel.basic_qos(prefetch_count=self.options.prefetch)
            with self.lock:
                self.ledger.acknowledge_held(self._session)
            channel.basic_ack(self._subscription.last_held_tag, multiple=True)
            self.held = 0

    def _serve(self, connection: pika.BlockingConnection) -> Exception | None:
        """Consume until the consumer stops or has to reconnect. Return the error that ended the connection, if any."""
        try:
            while self._should_run():
                channel = self._subscribe(connection)
                while self._should_run() and not self._subscription.was_cancelled:
                    self._poll(connection, channel)
                    if self._is_starved():
                        event(ClientEventKind.DELIVERY_TIMEOUT, self.name)
                        self._end_session()
                        return None
                self._end_session()
                with contextlib.suppress(Exception):
                    channel.close()
        except Exception as error:
            self._end_session()
            if not self.stopping.is_set():
                event(ClientEventKind.DISCONNECTED, self.name, reason=format_error(error))
            return error
        return None

    def _subscribe(self, connection: pika.BlockingConnection) -> Any:
        """Begin a session on a new channel, and return the channel."""
        channel = connection.channel()
        self._subscription = _ChannelSubscription(number=self._subscription.number + 1)
        self.held = 0
        if self._release_requested:  # the previous session ended before it could carry out the release
            self.hold = False
        self._release_requested = False

        if self.options.owns_queue:
            channel.queue_declare(self.queue, exclusive=True)
        channel.basic_qos(prefetch_count=self.options.prefetch)
        channel.add_on_cancel_callback(self._on_cancel)
        self._is_subscribing = True
        try:
            channel.basic_consume(
                self.queue,
                self._on_message,
                auto_ack=not self.options.ack,
                exclusive=self.options.exclusive,
                arguments=self.arguments,
            )
        finally:
            self._is_subscribing = False

        self.connected = True
        event(ClientEventKind.CONNECTED, self.name, again=self._was_connected)
        self._was_connected = True
        self._subscription.first_delivery_due = True
        return channel

    def _poll(self, connection: pika.BlockingConnection, channel: Any) -> None:
        connection.process_data_events(time_limit=POLL_INTERVAL)
        self._acknowledge_batch(channel)
        if self._release_requested:
            self._acknowledge_held(channel)

    def _is_starved(self) -> bool:
        """Return whether messages confirmed since subscribing go undelivered.

        Older ones prove nothing: they may be gone.
        """
        if self.hold or not self.options.reconnect:
            return False
        confirmed, delivered = self.ledger.count_totals(self.queue)
        return self._subscription.starvation.lasts(confirmed, delivered, time.monotonic())

    def _end_session(self) -> None:
        """Mark the held messages as owed, unless the workload is over and no consumer is left to receive them."""
        if not self._is_workload_over:
            with self.lock:
                self.ledger.end_session(self._session)

    def _on_cancel(self, _frame: Any) -> None:
        """Resubscribe after the broker cancelled the subscription, because the queue moved or was deleted."""
        event(ClientEventKind.CANCELLED, self.name)
        self._subscription.was_cancelled = True

    def _on_message(self, channel: Any, method: Any, properties: Any, body: bytes) -> None:
        if self.arrived > sabotage.STALL_AFTER and sabotage.is_triggered("stall-consumer"):
            return
        self.arrived += 1
        self.last_size = len(body)
        self.last_arrival = time.monotonic()
        if OFFSET in self.arguments:
            self._advance_offset(properties.headers or {})

        if self._set_aside(body, properties):
            channel.basic_ack(method.delivery_tag)
            return

        if method.exchange or method.routing_key != self.queue:
            headers = properties.headers or {}
            if self._is_stray(method, headers, body):
                with self.lock:
                    self.ledger.record_stray(method.routing_key, self.queue)
                if self.options.ack:
                    channel.basic_ack(method.delivery_tag)
                return
            self._check_source(method, headers, body)
        self._record_and_time(body, method.redelivered)
        if self._subscription.first_delivery_due:
            self._subscription.first_delivery_due = False
            event(ClientEventKind.FIRST_DELIVERY, self.name)
        self._process(method.delivery_tag)

    def _process(self, delivery_tag: int) -> None:
        """Work on a recorded message, and then hold it or leave it for the next acknowledgement."""
        if self.options.work:
            time.sleep(self.options.work)
        if self.hold:
            self.held += 1
            self._subscription.last_held_tag = delivery_tag
        elif self.options.ack:
            self._subscription.tag_to_ack = delivery_tag

    def _check_source(self, method: Any, headers: dict[str, Any], body: bytes) -> None:
        """Tell the ledger about a message of this workload that may have been published to another queue."""
        stream, number, load, _ = message.parse(body)
        if load != self.ledger.load or _is_rerouted(headers):
            return
        with self.lock:
            if method.exchange:
                self.ledger.record_forwarding(stream, number, self.queue, method.exchange)
            else:
                self.ledger.record_source(stream, number, self.queue)

    def _is_stray(self, method: Any, headers: dict[str, Any], body: bytes) -> bool:
        """Return whether another workload published this message straight to another queue."""
        if method.exchange or _is_rerouted(headers):
            return False
        return message.parse(body).load not in ("", self.ledger.load)

    def _set_aside(self, body: bytes, properties: Any) -> bool:
        """Deal with a message that does not count as a delivery. Return False if it is an ordinary one."""
        if self.options.resume:
            token = message.parse(body).load
            if token == self.ledger.load:
                self.ledger.caught_up.add((self.target.vhost, self.queue))
            elif self._is_left_over(token):
                return True
        if self.options.follow:
            return self._record_if_foreign(body, properties.headers or {})
        return False

    def _is_left_over(self, token: str) -> bool:
        """Return whether a message without this workload's token is an old one. A stream queue cannot be purged."""
        is_of_another_workload = bool(token)
        precedes_this_workload = (self.target.vhost, self.queue) not in self.ledger.caught_up
        return is_of_another_workload or precedes_this_workload

    def _advance_offset(self, headers: dict[str, Any]) -> None:
        """Make the next subscription to the stream queue begin after the message with these headers."""
        if OFFSET in headers:
            next_offset = int(headers[OFFSET]) + 1
            self.arguments[OFFSET] = next_offset
            self.ledger.offsets[self.target.vhost, self.queue] = next_offset

    def _record_and_time(self, body: bytes, redelivered: bool) -> None:
        """Record an ordinary delivery in the ledger and the meter."""
        latencies = []
        with self.lock:
            arrivals = sabotage.arrivals(body, redelivered) if sabotage.ON else ((body, redelivered),)
            for arrived_body, is_redelivered in arrivals:
                latency = self._record(arrived_body, is_redelivered)
                if latency is not None:
                    latencies.append(latency)

        if not self.options.timed:
            return
        if self.hold:
            self.meter.record_latencies("deliver", latencies)
        else:
            self.meter.record_progress(self._role, "deliver", 1, latencies)

    def _record_if_foreign(self, body: bytes, headers: dict[str, Any]) -> bool:
        """Return whether the message was dead-lettered, or was published to another queue.

        If its own queue dead-lettered it, record it as found. A copy that an exchange made for another queue is not
        recorded: it would hide a loss in the queue under test.
        """
        name, number, load, _ = message.parse(body)
        stream = self.ledger.streams.get(name)
        dead_lettered_from = headers.get("x-first-death-queue")
        if stream is None:
            return False
        if dead_lettered_from == stream.queue:
            with self.lock:
                self.ledger.record_swept(name, number, body, load)
        return dead_lettered_from is not None or stream.queue != self.queue

    def _acknowledge_batch(self, channel: Any) -> None:
        if self._subscription.tag_to_ack is not None:
            channel.basic_ack(self._subscription.tag_to_ack, multiple=True)
            self._subscription.tag_to_ack = None

    def _record(self, body: bytes, redelivered: bool) -> float | None:
        """Record a delivery and return its latency in seconds, or None for a duplicate.

        A late copy of a message that another consumer has received is held but not owed.
        """
        stream, number, load, sent_at_micros = message.parse(body)
        is_first = self.ledger.arrive(stream, number, redelivered, body, self._role, load, self._subscription.began)
        if self.hold:
            is_of_this_workload = load == self.ledger.load
            if is_of_this_workload and (is_first or redelivered):
                self.ledger.hold(stream, number, self._session, is_first=is_first)
        elif not is_first:  # a holding consumer may have received it before
            self.ledger.take(stream, number)

        if not is_first:
            return None
        return self.last_arrival - sent_at_micros / 1e6  # containers share the host's clock
