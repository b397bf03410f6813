"""Asks a broker over AMQP where it routes messages, what it allows a user, and where rejected messages go.

A broker checks and routes a message when it is published, but hands it to the queues only when its transaction is
committed. The first two probes roll theirs back, so that no queue, stream or shovel ever gets a message.
"""

from __future__ import annotations

import contextlib
import secrets
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, TypeVar

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from pytest_rmqha.backends.clients.queue_depth import AmqpEndpoint
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.probes import ABSENT_NAME, Action, DeadLetter, Rejection, Right
from pytest_rmqha.model.queues.routing import Route

TIMEOUT = 90  # seconds for a whole probe
ARRIVES_WITHIN = 10.0
STRAYS_WITHIN = 1.0
"""Seconds to look for a dead letter that no binding should route."""
POLL_INTERVAL = 0.02
ACCESS_REFUSED = 403
TOPIC_REFUSAL = "access to topic '"
TRACE_EXCHANGE = "amq.rabbitmq.trace"
PERSISTENT = 2

T = TypeVar("T")


def trace_routes(endpoint: AmqpEndpoint, vhost: str, routes: Sequence[Route]) -> dict[Route, frozenset[str]] | None:
    """Return the queues that the broker's tracer names for each route, or None if the vhost admits no connection.

    The vhost must be traced. A route that the broker refuses reaches no queue, and one without a trace is left out.
    """
    return _probe(endpoint, vhost, partial(_trace_routes, routes=routes))


def try_rights(endpoint: AmqpEndpoint, vhost: str, rights: Sequence[Right]) -> set[Right] | None:
    """Return the rights that the broker refuses to the endpoint's user, or None if it refuses the vhost."""
    return _probe(endpoint, vhost, partial(_try_rights, rights=rights))


def reject_messages(endpoint: AmqpEndpoint, vhost: str, rejections: Sequence[Rejection]) -> list[DeadLetter] | None:
    """Return what became of each message, or None if the vhost admits no connection. Copies may remain in queues."""
    return _probe(endpoint, vhost, lambda connection: _Rejecter(connection, rejections).follow())


def _probe(endpoint: AmqpEndpoint, vhost: str, ask: Callable[[pika.BlockingConnection], T]) -> T | None:
    """Ask on one connection, in a thread, because pika's blocking calls have no time limit."""
    answer: Future[T | None] = Future()

    def work() -> None:
        try:
            answer.set_result(_ask_if_admitted(endpoint, vhost, ask))
        except Exception as error:  # raised again in the waiting thread
            answer.set_exception(error)

    threading.Thread(target=work, daemon=True).start()
    try:
        return answer.result(TIMEOUT)
    except (pika.exceptions.AMQPError, OSError) as error:  # which includes the time-out
        raise ToolFailed(f"vhost {vhost} could not be probed at {endpoint.host}: {format_error(error)}") from error


def _ask_if_admitted(endpoint: AmqpEndpoint, vhost: str, ask: Callable[[pika.BlockingConnection], T]) -> T | None:
    try:
        connection = endpoint.connect(vhost, "rmqha.probe")
    except pika.exceptions.ProbableAccessDeniedError:
        return None
    try:
        return ask(connection)
    finally:
        with contextlib.suppress(pika.exceptions.AMQPError):
            connection.close()


def _publish(channel: BlockingChannel, route: Route, body: bytes) -> None:
    properties = pika.BasicProperties(headers=dict(route.headers), delivery_mode=PERSISTENT)
    channel.basic_publish(route.exchange, route.key, body, properties)


def _open_transaction(connection: pika.BlockingConnection) -> BlockingChannel:
    channel = connection.channel()
    channel.tx_select()
    return channel


def _await_events(connection: pika.BlockingConnection, is_done: Callable[[], bool], within: float) -> None:
    deadline = time.monotonic() + within
    while not is_done() and time.monotonic() < deadline:
        connection.process_data_events(POLL_INTERVAL)


def _trace_routes(connection: pika.BlockingConnection, routes: Sequence[Route]) -> dict[Route, frozenset[str]]:
    token = secrets.token_hex(4)
    routes_by_body = {f"rmqha {token} {number}".encode(): route for number, route in enumerate(routes)}
    reached: dict[Route, frozenset[str]] = {}

    def record(_channel: BlockingChannel, _method: Any, properties: Any, body: bytes) -> None:
        if body in routes_by_body:
            reached[routes_by_body[body]] = frozenset(properties.headers["routed_queues"])

    listener = connection.channel()
    declared: Any = listener.queue_declare("", exclusive=True, arguments={"x-queue-type": "classic"})
    listener.queue_bind(declared.method.queue, TRACE_EXCHANGE, "publish.#")
    listener.basic_consume(declared.method.queue, record, auto_ack=True)

    channel = _open_transaction(connection)
    for body, route in routes_by_body.items():
        try:
            _publish(channel, route, body)
            channel.tx_rollback()
        except pika.exceptions.ChannelClosedByBroker:  # the exchange is missing or internal
            reached[route] = frozenset()
            with contextlib.suppress(pika.exceptions.ChannelClosedByBroker):  # pika 1.5 raises it again at this call
                connection.process_data_events(0)
            channel = _open_transaction(connection)
    _await_events(connection, lambda: reached.keys() >= set(routes), ARRIVES_WITHIN)
    listener.queue_delete(declared.method.queue)  # the broker would do so only some time after the connection's end
    return reached


def _try_rights(connection: pika.BlockingConnection, rights: Sequence[Right]) -> set[Right]:
    refused = set()
    channel = _open_transaction(connection)
    for right in rights:
        try:
            _exercise(channel, right)
        except pika.exceptions.ChannelClosedByBroker as closed:
            # The broker checks the name first, and then the topic.
            concerns_right = right.key is not None or TOPIC_REFUSAL not in closed.reply_text
            if closed.reply_code == ACCESS_REFUSED and concerns_right:
                refused.add(right)
            channel = _open_transaction(connection)
    return refused


def _exercise(channel: BlockingChannel, right: Right) -> None:
    """Send a request that needs the right, and that changes nothing if the broker grants it.

    A passive declaration would not do: whether it needs a right, and which, depends on the release.
    """
    key = right.key or ""
    match right.action, right.kind:
        case Action.CONFIGURE, "queue":
            channel.queue_declare(right.name, durable=True, arguments={"x-expires": "invalid"})
        case Action.CONFIGURE, "exchange":
            channel.exchange_declare(right.name, durable=True, arguments={"alternate-exchange": 0})
        case Action.WRITE, "queue":
            channel.queue_unbind(right.name, ABSENT_NAME, key)
        case Action.WRITE, "exchange":
            channel.basic_publish("" if right.name == "amq.default" else right.name, key, b"rmqha")
            channel.tx_rollback()
        case Action.READ, _:
            # A permission matches only names. A consumer would take messages, and end an auto-delete queue.
            channel.queue_unbind(ABSENT_NAME, right.name, key)


class _Rejecter:
    """Rejects all messages at once. It subscribes before it publishes, so that no TTL moves one on unseen."""

    def __init__(self, connection: pika.BlockingConnection, rejections: Sequence[Rejection]) -> None:
        token = secrets.token_hex(4)
        self._connection = connection
        self._rejections = {f"rmqha {token} {number}".encode(): each for number, each in enumerate(rejections)}
        self._rejected: set[bytes] = set()
        self._receivers: dict[bytes, str] = {}

    def follow(self) -> list[DeadLetter]:
        channel = self._connection.channel()
        for queue in dict.fromkeys(self._list_queues()):
            channel.basic_consume(queue, partial(self._receive, queue))
        for body, rejection in self._rejections.items():
            _publish(channel, rejection.route, body)

        expected = {body for body, rejection in self._rejections.items() if rejection.is_expected}
        _await_events(self._connection, lambda: len(self._rejected) == len(self._rejections), ARRIVES_WITHIN)
        _await_events(self._connection, lambda: self._receivers.keys() >= expected & self._rejected, ARRIVES_WITHIN)
        _await_events(self._connection, lambda: self._receivers.keys() >= self._rejected, STRAYS_WITHIN)
        return [DeadLetter(body in self._rejected, self._receivers.get(body)) for body in self._rejections]

    def _list_queues(self) -> Iterator[str]:
        for rejection in self._rejections.values():
            yield rejection.queue
            yield from rejection.watched

    def _receive(self, queue: str, channel: BlockingChannel, method: Any, properties: Any, body: bytes) -> None:
        rejection = self._rejections.get(body)
        if rejection is None:  # another's message, which returns to its queue with the connection's end
            return
        died_in = (properties.headers or {}).get("x-first-death-queue")
        if died_in is None and queue == rejection.queue:
            channel.basic_reject(method.delivery_tag, requeue=False)
            self._rejected.add(body)
            return
        channel.basic_ack(method.delivery_tag)
        if died_in == rejection.queue:  # otherwise it is a copy that the route has put into another queue
            self._receivers.setdefault(body, queue)
