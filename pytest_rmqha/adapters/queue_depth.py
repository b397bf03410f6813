"""What a queue has *now*, messages and consumers: a passive declaration over AMQP, which the queue's leader itself answers.

The management API tells what the queue last reported, up to 5 s ago.
"""

from __future__ import annotations

import contextlib
import queue as handover
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import pika
import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from pytest_rmqha.client.tls import unverified
from pytest_rmqha.errors import ToolFailed

WITHIN = 5.0
Question = Callable[[BlockingChannel, str], tuple[int, int]]


@dataclass(frozen=True)
class Door:
    """Where and as whom a broker is asked."""

    host: str
    user: str
    password: str = field(repr=False)
    port: int = 5672
    tls: bool = False

    def counts(self, vhost: str, queue: str) -> tuple[int, int]:
        """(messages that are ready, consumers). ToolFailed when the queue is not there, or nobody answers for it within 5 s: its leader may be gone."""
        return self._in_time(vhost, queue, _counts)

    def consumers(self, vhost: str, queue: str) -> int:
        """As ``counts``, and no message is touched: for a queue under load. A quorum queue whose leader is silent says 0."""
        return self._in_time(vhost, queue, _declared)[1]

    def _in_time(self, vhost: str, queue: str, question: Question) -> tuple[int, int]:
        answer: handover.Queue[tuple[int, int] | Exception] = handover.Queue(1)
        threading.Thread(target=lambda: answer.put(self._asked(vhost, queue, question)), daemon=True).start()
        try:
            said = answer.get(timeout=WITHIN)
        except handover.Empty:
            raise ToolFailed(f"queue {queue} gives no answer at {self.host} within {WITHIN:g} s") from None
        if isinstance(said, Exception):
            raise ToolFailed(f"queue {queue} at {self.host}: {type(said).__name__} {said}") from said
        return said

    def _asked(self, vhost: str, queue: str, question: Question) -> tuple[int, int] | Exception:
        parameters = pika.ConnectionParameters(
            host=self.host,
            port=self.port,
            virtual_host=vhost,
            ssl_options=pika.SSLOptions(unverified()) if self.tls else None,
            credentials=pika.PlainCredentials(self.user, self.password),
            socket_timeout=2,
            stack_timeout=WITHIN,
            client_properties={"connection_name": "rmqha.counts"},
        )
        try:
            connection = pika.BlockingConnection(parameters)
            try:
                return question(connection.channel(), queue)
            finally:
                with contextlib.suppress(pika.exceptions.AMQPError):
                    connection.close()
        except Exception as error:  # raised where it is waited for
            return error


def _declared(channel: BlockingChannel, queue: str) -> tuple[int, int]:
    said: Any = channel.queue_declare(queue, passive=True).method  # pika says of each field that it may be None
    return int(said.message_count), int(said.consumer_count)


def _counts(channel: BlockingChannel, queue: str) -> tuple[int, int]:
    """A quorum queue whose leader is silent for 250 ms says 0, too: 0 counts when a get finds the queue empty, as well."""
    ready, consumers = _declared(channel, queue)
    method: Any
    if ready == 0:
        method, _, _ = channel.basic_get(queue)
        if method is not None:
            channel.basic_nack(method.delivery_tag, requeue=True)
            raise ToolFailed("it said 0, and gave a message out")
    return ready, consumers
