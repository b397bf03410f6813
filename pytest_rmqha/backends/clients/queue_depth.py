"""Reads a queue's current message and consumer counts from its leader, with a passive AMQP declaration.

The figures in the management API can be up to 5 s old.
"""

from __future__ import annotations

import contextlib
import threading
import warnings
from collections.abc import Callable
from dataclasses import dataclass, field
from queue import Empty, Queue
from typing import Any

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from pytest_rmqha.base import dialling
from pytest_rmqha.base.waiting import format_error
from pytest_rmqha.client.amqp.tls import create_unverified_context
from pytest_rmqha.errors import QueueTimeout, ToolFailed

TIMEOUT = 5.0  # seconds for a whole query
CONNECT_TIMEOUT = 2
Query = Callable[[BlockingChannel, str], tuple[int, int]]


@dataclass(frozen=True)
class AmqpEndpoint:
    """The AMQP address of a broker and the credentials for it."""

    host: str
    user: str
    password: str = field(repr=False)
    port: int = 5672
    tls: bool = False

    def connect(self, vhost: str, name: str) -> pika.BlockingConnection:
        parameters = pika.ConnectionParameters(
            virtual_host=vhost,
            ssl_options=pika.SSLOptions(create_unverified_context()) if self.tls else None,
            credentials=pika.PlainCredentials(self.user, self.password),
            socket_timeout=CONNECT_TIMEOUT,
            stack_timeout=TIMEOUT,
            client_properties={"connection_name": name},
        )
        parameters.host, parameters.port = dialling.locate(self.host, self.port, CONNECT_TIMEOUT)
        # The replacement that pika 1.5 suggests does not exist in the older supported versions. The filter matches
        # this module alone, and is added each time, because pytest resets the filters for every test.
        warnings.filterwarnings("ignore", "BlockingConnection is deprecated", DeprecationWarning, module=__name__)
        return pika.BlockingConnection(parameters)

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        """Return (ready messages, consumers). Raise ToolFailed if the queue is missing or silent for 5 s."""
        return self._query_with_timeout(vhost, queue, _read_counts)

    def consumers(self, vhost: str, queue: str) -> int:
        """Return the consumer count without touching a message. A quorum queue with a silent leader reports 0."""
        _, consumers = self._query_with_timeout(vhost, queue, _declare_passively)
        return consumers

    def _query_with_timeout(self, vhost: str, queue: str, query: Query) -> tuple[int, int]:
        """Run the query in a thread, because pika's blocking calls have no time limit."""
        replies: Queue[tuple[int, int] | Exception] = Queue(1)
        threading.Thread(target=lambda: replies.put(self._query(vhost, queue, query)), daemon=True).start()
        try:
            reply = replies.get(timeout=TIMEOUT)
        except Empty:
            raise QueueTimeout(f"queue {queue} did not respond at {self.host} within {TIMEOUT:g} s") from None
        if isinstance(reply, Exception):
            raise ToolFailed(f"queue {queue} at {self.host}: {format_error(reply)}") from reply
        return reply

    def _query(self, vhost: str, queue: str, query: Query) -> tuple[int, int] | Exception:
        try:
            connection = self.connect(vhost, "rmqha.counts")
            try:
                return query(connection.channel(), queue)
            finally:
                with contextlib.suppress(pika.exceptions.AMQPError):
                    connection.close()
        except Exception as error:  # re-raised in the waiting thread
            return error


def _declare_passively(channel: BlockingChannel, queue: str) -> tuple[int, int]:
    reply: Any = channel.queue_declare(queue, passive=True).method  # pika types every field as optional
    return int(reply.message_count), int(reply.consumer_count)


def _read_counts(channel: BlockingChannel, queue: str) -> tuple[int, int]:
    """Confirm a count of 0 with basic.get: a quorum queue also reports 0 if its leader is silent for 250 ms."""
    ready, consumers = _declare_passively(channel, queue)
    method: Any
    if ready == 0:
        method, _, _ = channel.basic_get(queue)
        if method is not None:
            channel.basic_nack(method.delivery_tag, requeue=True)
            raise ToolFailed("the queue reported 0 messages but delivered one")
    return ready, consumers
