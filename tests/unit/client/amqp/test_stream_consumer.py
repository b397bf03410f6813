"""A consumer of a stream subscribes again at the offset after its last message."""

from __future__ import annotations

import threading
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.client import message
from pytest_rmqha.client.amqp.consumer import OFFSET, Consumer
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter


@pytest.mark.parametrize(("arguments", "expected"), [({OFFSET: "first"}, {OFFSET: 42}), ({}, {})])
def test_only_a_subscription_with_an_offset_advances(arguments, expected):
    ledger = Ledger("load")
    ledger.stream("live", "events").attempt()
    target, options = SimpleNamespace(vhost="/", lifetime=60), {"queue": "events", "arguments": arguments}
    consumer = Consumer("reader", ledger, threading.Lock(), target, Meter(), options)
    body = message.body(message.build_header("live"), 0, 1.0, 64, b"load")
    method = SimpleNamespace(redelivered=False, delivery_tag=1, exchange="", routing_key="events")
    properties = SimpleNamespace(headers={OFFSET: 41})

    consumer._on_message(Mock(), method, properties, body)

    assert consumer.arguments == expected
