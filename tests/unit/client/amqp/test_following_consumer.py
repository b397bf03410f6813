"""A message counts as kept where it was published to or dead-lettered to; a copy in another queue does not count."""

from __future__ import annotations

import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.client import message
from pytest_rmqha.client.amqp.consumer import Consumer
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter


@pytest.mark.parametrize(
    ("received_from", "dead_lettered_from", "missing"),
    [("orders", None, 0), ("dead", "orders", 0), ("audit", None, 1), ("dead", "audit", 1), ("orders", "audit", 1)],
)
def test_message_is_kept_only_in_its_own_queue_or_its_dead_letter_queue(received_from, dead_lettered_from, missing):
    ledger = Ledger("load")
    stream = ledger.stream("live", "orders")
    stream.confirm(stream.attempt())
    consumer = Consumer(
        "reader",
        ledger,
        threading.Lock(),
        SimpleNamespace(lifetime=60),
        Meter(),
        {"queue": received_from, "follow": True},
    )
    properties = SimpleNamespace(headers={"x-first-death-queue": dead_lettered_from} if dead_lettered_from else None)
    body = message.body(message.build_header("live"), 0, 1.0, 64, b"load")
    method = SimpleNamespace(redelivered=False, delivery_tag=1, exchange="", routing_key=received_from)

    consumer._on_message(Mock(), method, properties, body)

    assert (stream.missing().count(), ledger.unexpected.count) == (missing, 0)
