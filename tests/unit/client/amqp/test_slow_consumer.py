"""A consumer spends time on each message only if it was asked to."""

import threading
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from pytest_rmqha.client import message
from pytest_rmqha.client.amqp.consumer import Consumer
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter


@pytest.mark.parametrize(("options", "waits"), [({"work": 0.002}, [call(0.002)]), ({}, [])])
def test_consumer_works_on_each_message(monkeypatch, options, waits):
    sleep = Mock()
    monkeypatch.setattr("time.sleep", sleep)
    ledger = Ledger("load")
    ledger.stream("live", "orders").attempt()
    target = SimpleNamespace(vhost="/", lifetime=60)
    consumer = Consumer("worker", ledger, threading.Lock(), target, Meter(), {"queue": "orders", **options})
    body = message.body(message.build_header("live"), 0, 1.0, 64, b"load")
    method = SimpleNamespace(redelivered=False, delivery_tag=1, exchange="", routing_key="orders")

    consumer._on_message(Mock(), method, SimpleNamespace(headers={}), body)

    assert sleep.call_args_list == waits
