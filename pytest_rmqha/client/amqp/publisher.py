"""A publisher of persistent, numbered, mandatory messages, with pipelined confirms in a bounded window.

A message whose connection closes before it is answered remains unknown. It is never republished automatically.
"""

from __future__ import annotations

import contextlib
import itertools
import sys
import time
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import pika

from .. import message, sabotage
from ..events import ClientEventKind
from ..ledger import StreamLedger
from ..meter import Meter
from ..wire import event
from .connection import MAX_ERROR_LENGTH, Client, ConnectionTarget, back_off
from .connector import Connector
from .watchdog import Watchdog

TICK = 0.02  # seconds between two rounds of publishing
CONFIRM_TIMEOUT = 8.0
CLOSE_TIMEOUT = 2.0  # seconds for the broker to answer a close when the publisher is stopped
GRACE = 30.0  # seconds for outstanding answers after the time limit
MAX_MESSAGES = 2_000_000  # messages per publisher
MAX_BURST = 1000  # messages before the I/O loop gets its turn

# Delivery modes
TRANSIENT = 1
PERSISTENT = 2


@dataclass(frozen=True)
class PublisherOptions:
    """What a publisher sends, and how fast."""

    routing_key: str
    exchange: str = ""  # the default exchange
    headers: dict[str, Any] | None = None
    size: int = 64  # bytes per message
    persistent: bool = True
    mandatory: bool = True
    confirms: bool = True
    window: int = 500  # messages that may be unanswered at once
    rate: float | None = None  # messages per second, if limited
    limit: int = MAX_MESSAGES  # new messages to publish
    republish: Sequence[int] = ()  # the numbers of earlier messages, which are sent before the new ones
    reconnect: bool = True
    confirm_timeout: float = CONFIRM_TIMEOUT  # seconds without a confirm after which it reconnects
    time_limit: float | None = None  # seconds; by default the target's lifetime

    @classmethod
    def from_request(cls, request: dict[str, Any]) -> PublisherOptions:
        """Read a ``publish`` request. A rate, a limit or a time of 0 selects the default."""
        rate = float(request.get("rate") or 0)
        return cls(
            routing_key=str(request.get("routing_key", request["queue"])),
            exchange=str(request.get("exchange", cls.exchange)),
            headers=request.get("headers") or None,
            size=int(request.get("body", cls.size)),
            persistent=bool(request.get("persistent", cls.persistent)),
            mandatory=bool(request.get("mandatory", cls.mandatory)),
            confirms=bool(request.get("confirms", cls.confirms)),
            window=int(request.get("window", cls.window)),
            rate=rate or None,
            limit=min(int(request.get("limit") or cls.limit), MAX_MESSAGES),
            republish=tuple(request.get("again", cls.republish)),
            reconnect=bool(request.get("reconnect", cls.reconnect)),
            confirm_timeout=float(request.get("patience") or cls.confirm_timeout),
            time_limit=request.get("longest"),
        )


def _open_connection(parameters: pika.ConnectionParameters) -> pika.SelectConnection:
    """Return an open connection whose I/O loop is not running, or raise. The loop stops when the connection closes."""
    errors: list[BaseException] = []

    def on_open(connection: Any) -> None:
        connection.ioloop.stop()

    def on_end(connection: Any, error: BaseException) -> None:
        errors.append(error)
        connection.ioloop.stop()

    connection = pika.SelectConnection(
        parameters,
        on_open_callback=on_open,
        on_open_error_callback=on_end,
        on_close_callback=on_end,
    )
    connection.ioloop.start()
    if errors:
        connection.ioloop.close()
        raise errors[0]
    return connection


def _close_unused(connection: pika.SelectConnection) -> None:
    """Close a connection from ``_open_connection``, and wait for the broker's answer."""
    with contextlib.suppress(Exception), contextlib.closing(connection.ioloop):
        connection.close()
        connection.ioloop.start()


class Publisher(Client):
    """Publishes one numbered sequence of messages, and records the broker's answers in the ledger.

    pika's callbacks drive each connection: ``_on_channel_open``, ``_on_ready``, and then ``_tick`` until ``_on_close``.
    ``stop`` and ``settle`` are called from another thread.
    """

    def __init__(self, ledger: StreamLedger, target: ConnectionTarget, meter: Meter, options: PublisherOptions) -> None:
        super().__init__(ledger.name, target, options.time_limit)
        self.ledger = ledger
        self.meter = meter
        self.options = options
        self.to_republish = list(options.republish)

        # These are needed for every message, so they are computed once.
        self._role = ledger.name
        self._header = message.build_header(ledger.name)
        self._load = ledger.load.encode()
        self._properties = pika.BasicProperties(
            delivery_mode=PERSISTENT if self.options.persistent else TRANSIENT, headers=options.headers
        )

        self.connected = False
        self._was_connected = False
        self._stopped_at: float | None = None
        self._sent = 0  # new messages, which count towards ``limit``

        # The state of the current connection
        self._connection: Any = None
        self._channel: Any = None
        self._became_ready = False
        self._watchdog: Watchdog | None = None
        self._last_delivery_tag = 0
        self._outstanding: OrderedDict[int, tuple[int, float]] = OrderedDict()
        """The number and the send time of each unanswered message, by delivery tag, oldest first."""
        self._ready_at = 0.0
        self._sent_since_ready = 0
        self._blocked = False
        self._first_confirm_due = False  # whether the next confirm is reported as an event
        self._gave_up = False  # whether it is being closed because of an overdue confirm
        self._nacked_since: float | None = None
        """The time since which every answer has been a nack, or None after a confirm."""

    @property
    def unanswered(self) -> int:
        return len(self._outstanding)

    @property
    def finished(self) -> bool:
        return not self.to_republish and self._sent >= self.options.limit

    def run(self) -> None:
        self.meter.begin(self.name, "publish")
        all_answered = self._publish_with_reconnects()
        # If answers are missing, the stall has lasted beyond the request to stop, so it ends only now.
        ended_at = self._stopped_at if all_answered else None
        self.meter.end(self.name, "publish", ended_at)

    def _publish_with_reconnects(self) -> bool:
        """Run one connection after another. Return whether every message on the last one was answered."""
        connector = Connector(self, self.meter, _open_connection, _close_unused)
        failures = 0  # connections in a row whose channel never became ready
        answered = True
        while self._should_run():
            connection = connector.connect(self._should_run)
            if connection is None:
                return True
            self._use_connection(connection)
            self.connected = False
            answered = not self._outstanding
            self._outstanding.clear()
            if self._was_connected and not self.options.reconnect:  # even then, the first connection is retried
                break
            failures = 0 if self._became_ready else failures + 1
            if self.finished:
                break
            self.stopping.wait(back_off(failures))
        return answered

    def stop(self) -> None:
        if self._stopped_at is None:
            self._stopped_at = time.monotonic()
        self.stopping.set()

    def settle(self, within: float) -> bool:
        """Wait for the outstanding answers, then close the connection. Return whether all of them arrived."""
        until = time.monotonic() + within
        while self._expects_answers() and time.monotonic() < until:
            time.sleep(TICK)
        answered = not self._outstanding
        self._request_close()
        return answered

    def _expects_answers(self) -> bool:
        return self.is_alive() and self.connected and bool(self._outstanding)

    def _request_close(self) -> None:
        connection = self._connection
        if connection is not None:
            with contextlib.suppress(Exception):
                connection.ioloop.add_callback_threadsafe(lambda: self._close_inside(connection))

    @staticmethod
    def _close_inside(connection: Any) -> None:
        """Close from within the I/O loop. If already closing, wait 2 s more, or the broker would keep the session."""
        if connection.is_closing:
            connection.ioloop.call_later(CLOSE_TIMEOUT, connection.ioloop.stop)
            return
        try:
            connection.close()
        except Exception:  # already closed, but the loop must still stop
            connection.ioloop.stop()

    def _use_connection(self, connection: pika.SelectConnection) -> None:
        """Publish until the connection ends."""
        self._connection = connection
        self._channel = None
        self._became_ready = False
        self._last_delivery_tag = 0
        self._blocked = False  # the broker notifies a new connection again if the alarm is still set
        self._watchdog = Watchdog(connection, self.name, self.meter, is_armed=self.options.reconnect)
        try:
            connection.add_on_close_callback(self._on_close)
            connection.add_on_connection_blocked_callback(self._on_blocked)
            connection.add_on_connection_unblocked_callback(self._on_unblocked)
            connection.channel(on_open_callback=self._on_channel_open)
            connection.ioloop.start()
        except Exception as error:  # reconnect whatever the cause
            self._on_close(connection, error)
        self._stop_watchdog()
        with contextlib.suppress(Exception):
            connection.ioloop.close()

    def _on_close(self, _connection: Any, reason: Any) -> None:
        self._stop_watchdog(reason)
        if self._became_ready and not self.stopping.is_set():
            event(
                ClientEventKind.DISCONNECTED,
                self.name,
                reason=str(reason)[:MAX_ERROR_LENGTH],
                unanswered=self.unanswered,
            )

    def _stop_watchdog(self, error: BaseException | None = None) -> None:
        if self._watchdog is not None:
            self._watchdog.stop(error)
        self._watchdog = None

    def _on_channel_open(self, channel: Any) -> None:
        self._channel = channel
        channel.add_on_return_callback(self._on_return)
        channel.add_on_close_callback(lambda _channel, _reason: self._close_inside(self._connection))
        if self.options.confirms:
            channel.confirm_delivery(self._on_answer, callback=lambda _frame: self._on_ready())
        else:
            self._on_ready()

    def _on_ready(self) -> None:
        self._became_ready = True
        self._gave_up = False
        self._nacked_since = None
        self.ledger.new_channel()
        event(ClientEventKind.CONNECTED, self.name, again=self._was_connected)
        self.connected = True
        self._was_connected = True
        self._first_confirm_due = True
        self._ready_at = time.monotonic()
        self._sent_since_ready = 0
        self._tick()

    def _tick(self) -> None:
        """Publish what is due and check the time limits. Then schedule the next tick, or close the connection."""
        overtime = time.monotonic() - self._deadline
        if overtime >= 0 and not self.stopping.is_set():
            notice = f"{self.name}: stopped at its time limit of {self.time_limit:.0f} s"
            print(notice, file=sys.stderr, flush=True)
            self._stopped_at = time.monotonic()
            self.stopping.set()

        self._publish_due()
        if self._is_confirm_overdue():
            self._give_up()

        if self._connection is None or not self._connection.is_open:
            return
        is_done = not self._outstanding and (self.stopping.is_set() or self.finished)
        if is_done or overtime >= GRACE:
            self._connection.close()
        else:
            self._connection.ioloop.call_later(TICK, self._tick)

    def _is_confirm_overdue(self) -> bool:
        """Return whether the oldest confirm is overdue, or every message has been nacked for that long."""
        if self._blocked or self._gave_up or not self.options.reconnect:
            return False
        now = time.monotonic()
        if self._nacked_since is not None and now - self._nacked_since > self.options.confirm_timeout:
            return True
        if not self._outstanding:
            return False
        _, oldest_sent_at = next(iter(self._outstanding.values()))
        return now - oldest_sent_at > self.options.confirm_timeout

    def _give_up(self) -> None:
        """Reconnect, leaving unanswered messages unknown."""
        self._gave_up = True
        event(ClientEventKind.CONFIRM_TIMEOUT, self.name, unanswered=len(self._outstanding))
        if self._watchdog is not None:
            self._watchdog.give_up()
        self._close_inside(self._connection)

    def _on_blocked(self, _connection: Any, _frame: Any) -> None:
        self._blocked = True
        event(ClientEventKind.BLOCKED, self.name)

    def _on_unblocked(self, _connection: Any, _frame: Any) -> None:
        self._blocked = False
        event(ClientEventKind.UNBLOCKED, self.name)

    def _count_sendable(self) -> int:
        """Return how many messages the window and the rate allow now."""
        if self.stopping.is_set() or self._blocked or sabotage.is_triggered("never-publish"):
            return 0
        room = self.options.window - len(self._outstanding)
        if self.options.rate is not None:
            due = int((time.monotonic() - self._ready_at) * self.options.rate)
            room = min(room, due - self._sent_since_ready)
        return max(0, min(room, MAX_BURST))

    def _publish_due(self) -> None:
        """Publish as many messages as are allowed now, beginning with those to republish."""
        if self._channel is None or not self._channel.is_open:
            return
        for _ in range(self._count_sendable()):
            if self.to_republish:
                number = self.to_republish.pop(0)
                self.ledger.republish(number)
            elif self._sent < self.options.limit:
                number = self.ledger.attempt()
                self._sent += 1
            else:
                return
            self._sent_since_ready += 1
            self._send(number)

    def _send(self, number: int) -> None:
        self._last_delivery_tag += 1
        now = time.monotonic()
        if self.options.confirms:
            self._outstanding[self._last_delivery_tag] = (number, now)
        self._channel.basic_publish(
            self.options.exchange,
            self.options.routing_key,
            message.body(self._header, number, now, self.options.size, self._load),
            self._properties,
            mandatory=self.options.mandatory,
        )

    def _on_answer(self, frame: Any) -> None:
        """Record acks and nacks. The ack of a returned message is an answer, but does not count as a confirm."""
        method = frame.method
        is_ack = isinstance(method, pika.spec.Basic.Ack)
        tags = self._list_tags_up_to(method.delivery_tag) if method.multiple else (method.delivery_tag,)
        now = time.monotonic()

        latencies = []
        for tag in tags:
            outstanding = self._outstanding.pop(tag, None)
            if outstanding is None:
                continue
            number, sent_at = outstanding
            if not is_ack:
                self.ledger.nack(number)
                self.meter.record_nack(self._role)
                if self._nacked_since is None:
                    self._nacked_since = now
            elif self.ledger.confirm(number):
                latencies.append(now - sent_at)

        if latencies:
            self._record_confirms(latencies)
        if self.options.rate is None:  # refill the window at once instead of at the next tick
            self._publish_due()

    def _record_confirms(self, latencies: Sequence[float]) -> None:
        """Record progress. There is one latency for each newly confirmed message."""
        self._nacked_since = None
        self.meter.record_progress(self._role, "publish", len(latencies), latencies)
        sabotage.after_confirms(self.ledger.counts["confirmed"])
        if self._first_confirm_due:
            self._first_confirm_due = False
            event(ClientEventKind.FIRST_CONFIRM, self.name)

    def _list_tags_up_to(self, last: int) -> Sequence[int]:
        """Return the outstanding delivery tags up to ``last``, in the order sent."""
        return tuple(itertools.takewhile(lambda tag: tag <= last, self._outstanding))

    def _on_return(self, _channel: Any, _method: Any, _properties: Any, body: bytes) -> None:
        self.ledger.record_return(message.parse(body).number)
        self.meter.record_return(self._role)
