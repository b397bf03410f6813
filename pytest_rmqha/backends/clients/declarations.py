"""Declares exchanges, queues and bindings over AMQP, and collects the broker's refusals."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Mapping
from queue import Empty, Queue
from typing import Any

import pika.exceptions
from pika.adapters.blocking_connection import BlockingChannel

from pytest_rmqha.backends.clients.queue_depth import AmqpEndpoint
from pytest_rmqha.errors import ToolFailed

Entry = Mapping[str, Any]
"""An entry of the definitions, with the name of its ``section``."""
TIMEOUT = 30  # seconds for one declaration
CONNECTION_FORCED = 320
"""The reply code of a broker that shuts down, which says nothing about the declaration."""


def declare(endpoint: AmqpEndpoint, vhost: str, entries: Mapping[str, Entry]) -> dict[str, str]:
    """Declare the entries in order, and return the reply to each refused one. Raise ToolFailed without an answer."""
    answers: Queue[str | Exception | None] = Queue()

    def work() -> None:
        try:
            for answer in _iter_answers(endpoint, vhost, entries):
                answers.put(answer)
        except Exception as error:  # raised again in the waiting thread
            answers.put(error)

    threading.Thread(target=work, daemon=True).start()  # pika's blocking calls have no time limit
    refusals = {}
    for description in entries:
        try:
            answer = answers.get(timeout=TIMEOUT)
        except Empty:
            raise ToolFailed(f"the declaration of {description} got no answer within {TIMEOUT} s") from None
        if isinstance(answer, Exception):
            raise ToolFailed(f"{description} could not be declared at {endpoint.host}: {answer!r}") from answer
        if answer is not None:
            refusals[description] = answer
    return refusals


def _iter_answers(endpoint: AmqpEndpoint, vhost: str, entries: Mapping[str, Entry]) -> Iterator[str | None]:
    """Yield the refusal of each entry, or None. A refusal closes the channel or the connection."""
    try:
        connection = endpoint.connect(vhost, "rmqha.declarations")
    except pika.exceptions.ProbableAccessDeniedError:  # as with max-connections: 0
        yield from ("it refuses connections to the vhost" for _ in entries)
        return

    try:
        channel = connection.channel()
        for entry in entries.values():
            if not connection.is_open:
                connection = endpoint.connect(vhost, "rmqha.declarations")
            if not channel.is_open:
                channel = connection.channel()
            yield _try_to_declare(channel, entry)
    finally:
        with contextlib.suppress(pika.exceptions.AMQPError):
            connection.close()


def _try_to_declare(channel: BlockingChannel, entry: Entry) -> str | None:
    try:
        _send_declaration(channel, entry)
    except pika.exceptions.ChannelClosedByBroker as closed:
        return _format_reply("channel", closed.reply_code, closed.reply_text)
    except pika.exceptions.ConnectionClosedByBroker as closed:
        if closed.reply_code == CONNECTION_FORCED:
            raise
        return _format_reply("connection", closed.reply_code, closed.reply_text)
    except pika.exceptions.UnsupportedAMQPFieldException:
        return "the test client cannot encode one of its arguments"
    return None


def _format_reply(closed: str, code: int, text: str) -> str:
    first_line, _, _ = text.partition("\n")
    return f"it closes the {closed} with {code} {first_line.rstrip('.')}"


def _send_declaration(channel: BlockingChannel, entry: Entry) -> None:
    arguments = entry.get("arguments") or {}
    durable = bool(entry.get("durable", True))
    auto_delete = bool(entry.get("auto_delete"))
    if entry["section"] == "queues":
        channel.queue_declare(entry["name"], durable=durable, auto_delete=auto_delete, arguments=arguments)
    elif entry["section"] == "exchanges":
        channel.exchange_declare(
            entry["name"],
            exchange_type=entry["type"],
            durable=durable,
            auto_delete=auto_delete,
            internal=bool(entry.get("internal")),
            arguments=arguments,
        )
    elif entry["destination_type"] == "queue":
        channel.queue_bind(entry["destination"], entry["source"], entry["routing_key"], arguments)
    else:
        channel.exchange_bind(entry["destination"], entry["source"], entry["routing_key"], arguments)
