"""Consumers with manual acknowledgements. They reconnect and resubscribe automatically, and report each time."""

from __future__ import annotations

import contextlib
import threading
import time
from typing import Any

import pika

from . import message, sabotage
from .connection import LONGEST, Client, ConnectionTarget, back_off, close_quietly, format_error, open_blocking
from .ledger import Ledger
from .meter import Meter
from .watchdog import Watchdog
from .wire import event

POLL_INTERVAL = 0.1
PATIENCE = 15.0
"""Seconds to wait for a delivery. In measurements, deliveries resumed within 11 s of a leader's death."""
ENOUGH = 20
OFFSET = "x-stream-offset"


class Starvation:
    """Detects a queue that confirms messages but delivers none. A few confirms may be late ones for delivered messages."""

    def __init__(self) -> None:
        self._delivered = -1
        self._confirmed_then = 0
        self._since: float | None = None

    def lasts(self, confirmed: int, delivered: int, now: float) -> bool:
        """Return whether deliveries have been missing for too long. Call it repeatedly with the queue's current counts."""
        if delivered != self._delivered:
            self._delivered, self._confirmed_then, self._since = delivered, confirmed, None
        if confirmed - self._confirmed_then < ENOUGH:
            return False
        self._since = now if self._since is None else self._since
        return now - self._since > PATIENCE


class Consumer(Client):
    """A consumer that records each delivery in the ledger before acknowledging it, in one batch per poll.

    It reconnects if its queue confirms messages for 15 s but delivers none, because the broker may consider it served. With
    ``hold``, it acknowledges nothing until ``release``. With ``follow``, its queue may also receive messages that were
    published to other queues. With ``timed``, its waits count as stalls. If it subscribes to a stream with an offset, it
    resubscribes at the offset after its last message. With ``resume``, it reads a stream from where this workload's last
    consumer stopped, and skips what others have left in it. When it stops, its unacknowledged messages are requeued.
    """

    def __init__(
        self,
        role: str,
        ledger: Ledger,
        lock: threading.Lock,
        target: ConnectionTarget,
        meter: Meter,
        options: dict[str, Any],
    ) -> None:
        super().__init__(role, target, float(options.get("longest") or LONGEST))
        self.ledger, self.lock, self.meter = ledger, lock, meter
        self.queue = str(options["queue"])
        self.prefetch = int(options.get("prefetch", 200))
        self.ack = bool(options.get("ack", True))
        self.hold = bool(options.get("hold", False))
        self.exclusive = bool(options.get("exclusive", False))
        self.arguments = dict(options.get("arguments") or {})
        self.reconnect = bool(options.get("reconnect", True))
        self.follow = bool(options.get("follow", False))
        self.timed = bool(options.get("timed", True))
        self.resume = bool(options.get("resume", False))
        if self.resume:
            self.arguments[OFFSET] = ledger.offsets.get((target.vhost, self.queue), "first")
        self.connected = False
        self.last_arrival = time.monotonic()
        self.arrived = self.last_size = 0
        self.held = 0
        self._first_due = False
        self._again = False
        self._resubscribe = False
        self._sessions = 0
        self._release_due = self._is_over = False
        self._last_held = self._to_ack = 0
        self._role = role
        self._starvation = Starvation()

    def run(self) -> None:
        if self.timed and not self.hold:  # a holding consumer stops at its prefetch limit, which is not a stall
            self.meter.begin(self.name, "deliver")
        tries = 0
        while self._should_run():
            try:
                connection = open_blocking(self.target, self.name, self.meter)
            except Exception:  # the meter has recorded the failure; retry whatever the cause
                tries += 1
                self.stopping.wait(back_off(tries))
                continue
            tries = 0
            watchdog = Watchdog(connection, self.name, self.meter, self.reconnect)
            error = self._serve(connection)
            self.connected = False
            if self._should_run():
                watchdog.give_up()
            close_quietly(connection)
            watchdog.stop(error)
            if not self.reconnect:
                break
            self.stopping.wait(back_off(0))
        self.meter.end(self.name, "deliver")

    def end(self) -> None:
        """Stop consuming because the workload is over."""
        self._is_over = True
        self.stop()

    def release(self) -> int:
        """Make the consumer's thread acknowledge all held and future messages. Return the number held on this connection.

        They count as owed until the session proves to be alive, because the broker requeues them if it is not.
        """
        with self.lock:
            self.ledger.owe(self._session)
        self._release_due = True
        return self.held

    @property
    def _session(self) -> str:
        return f"{self.name}#{self._sessions}"

    def _acknowledge_held(self, channel: Any) -> None:
        """Acknowledge up to the last held message; later ones are not in the ledger yet.

        A round trip comes first, because an acknowledgement sent on a dead connection has no effect.
        """
        self._release_due = self.hold = False
        if self.held:
            channel.basic_qos(prefetch_count=self.prefetch)
            with self.lock:
                self.ledger.acknowledged(self._session)
            channel.basic_ack(self._last_held, multiple=True)
            self.held = 0

    def _serve(self, connection: pika.BlockingConnection) -> Exception | None:
        """Consume until the consumer stops or has to reconnect. Return the error that ended the connection, if any."""
        try:
            while self._should_run():
                channel = connection.channel()
                self._sessions += 1
                self.held = self._to_ack = 0
                self.hold = self.hold and not self._release_due
                self._release_due = False
                channel.basic_qos(prefetch_count=self.prefetch)
                channel.add_on_cancel_callback(self._on_cancel)
                options: dict[str, Any] = {"exclusive": self.exclusive, "arguments": self.arguments}
                channel.basic_consume(self.queue, self._on_message, auto_ack=not self.ack, **options)
                self._resubscribe = False
                self._starvation = Starvation()
                self.connected = True
                event("connected", self.name, again=self._again)
                self._again = self._first_due = True
                while self._should_run() and not self._resubscribe:
                    connection.process_data_events(time_limit=POLL_INTERVAL)
                    self._acknowledge_batch(channel)
                    if self._release_due:
                        self._acknowledge_held(channel)
                    if self._is_starved():
                        event("delivery_timeout", self.name)
                        self._end_session()
                        return None
                self._end_session()
                with contextlib.suppress(Exception):
                    channel.close()
        except Exception as error:
            self._end_session()
            if not self.stopping.is_set():
                event("disconnected", self.name, reason=format_error(error))
            return error
        return None

    def _is_starved(self) -> bool:
        """Return whether messages confirmed since subscribing go undelivered. Older ones prove nothing: they may be gone."""
        if self.hold or not self.reconnect:
            return False
        return self._starvation.lasts(*self.ledger.count_totals(self.queue), time.monotonic())

    def _end_session(self) -> None:
        """Mark the held messages as owed, unless the workload is over and no consumer is left to receive them."""
        if not self._is_over:
            with self.lock:
                self.ledger.died(self._session)

    def _on_cancel(self, _frame: Any) -> None:
        """Resubscribe after the broker cancelled the subscription, because the queue moved or was deleted."""
        event("cancelled", self.name)
        self._resubscribe = True

    def _on_message(self, channel: Any, method: Any, properties: Any, body: bytes) -> None:
        if self.arrived > 50 and sabotage.is_triggered("stall-consumer"):
            return
        self.arrived += 1
        self.last_size = len(body)
        self.last_arrival = time.monotonic()
        if OFFSET in self.arguments and OFFSET in (properties.headers or {}):
            self.arguments[OFFSET] = int(properties.headers[OFFSET]) + 1
            self.ledger.offsets[self.target.vhost, self.queue] = self.arguments[OFFSET]
        is_old = self.resume and self.ledger.is_old((self.target.vhost, self.queue), message.parse(body).load)
        if is_old or (self.follow and self._record_foreign(body, properties.headers or {})):
            channel.basic_ack(method.delivery_tag)
            return
        hold = self.hold
        with self.lock:
            arrivals = sabotage.arrivals(body, method.redelivered) if sabotage.ON else ((body, method.redelivered),)
            waits = [wait for text, again in arrivals if (wait := self._record(text, again, hold)) is not None]
        if self.timed and hold:
            self.meter.took("deliver", waits)
        elif self.timed:
            self.meter.moved(self._role, "deliver", 1, waits)
        if self._first_due:
            self._first_due = False
            event("first_delivery", self.name)
        if hold:
            self.held, self._last_held = self.held + 1, method.delivery_tag
        elif self.ack:
            self._to_ack = method.delivery_tag

    def _record_foreign(self, body: bytes, headers: dict[str, Any]) -> bool:
        """Record a message that was dead-lettered from its queue as found. Return False for an ordinary delivery.

        A copy that an exchange made for another queue is ignored: it would hide a loss in the queue under test.
        """
        name, number, load, _ = message.parse(body)
        stream, origin = self.ledger.streams.get(name), headers.get("x-first-death-queue")
        if stream is None:
            return False
        if origin == stream.queue:
            with self.lock:
                self.ledger.swept(name, number, body, load)
        return origin is not None or stream.queue != self.queue

    def _acknowledge_batch(self, channel: Any) -> None:
        if self._to_ack:
            channel.basic_ack(self._to_ack, multiple=True)
            self._to_ack = 0

    def _record(self, body: bytes, redelivered: bool, hold: bool) -> float | None:
        """Record a delivery and return its latency in seconds (containers share the host's clock), or None for a duplicate.

        A late copy of a message that another consumer has received is held but not owed.
        """
        stream, number, load, sent = message.parse(body)
        first = self.ledger.arrive(stream, number, redelivered, body, self._role, load)
        if not hold and not first:
            self.ledger.take(stream, number)
        elif hold and load == self.ledger.load and (first or redelivered):
            self.ledger.hold(stream, number, self._session, is_first=first)
        return self.last_arrival - sent / 1e6 if first else None
