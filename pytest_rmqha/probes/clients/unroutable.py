"""Publishes to an unbound exchange and reads from an undeclared queue, as ``rabbitmqadmin`` would."""

from __future__ import annotations

import re
from dataclasses import dataclass

from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.stack.cluster import Cluster

UNBOUND_EXCHANGE = "my-new-exchange"
UNDECLARED_QUEUE = "my-new-queue"
MESSAGE = {"properties": {}, "routing_key": "test", "payload": "hello, world", "payload_encoding": "string"}
GET_ONE = {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
NOT_FOUND = re.compile(r"not.found", re.IGNORECASE)  # "NOT_FOUND" or "Object Not Found"


@dataclass(frozen=True)
class UnroutableResult:
    """The broker's responses to an unroutable message and to a read from an undeclared queue."""

    published: dict[str, object]  # the response to the publish
    got: str  # the response to the read, or its error


def publish_and_get(cluster: Cluster) -> UnroutableResult:
    """Publish to an exchange without bindings, and read from a queue that does not exist."""
    api = cluster.any_answering().api
    vhost = cluster.vhost
    api.put_exchange(vhost, UNBOUND_EXCHANGE)
    published = api.ask("POST", f"exchanges/{vhost}/{UNBOUND_EXCHANGE}/publish", MESSAGE, timeout=15)
    try:
        got = str(api.ask("POST", f"queues/{vhost}/{UNDECLARED_QUEUE}/get", GET_ONE, timeout=15))
    except KeyError as missing:
        details = " ".join(getattr(missing, "__notes__", ()))
        got = f"NOT_FOUND: {details}"
    except ToolFailed as refused:
        got = str(refused)
    return UnroutableResult(published=dict(published), got=got)


def is_not_found(answer: str) -> bool:
    return NOT_FOUND.search(answer) is not None
