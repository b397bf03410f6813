"""Stopping the clients does not wait for a consumer whose queue has no leader."""

import threading
import time
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pytest_rmqha.client.amqp import consumer as consumers
from pytest_rmqha.client.ledger import Ledger
from pytest_rmqha.client.meter import Meter
from pytest_rmqha.client.session import Session

SLOW = 1.0  # seconds


@pytest.mark.parametrize(("slow_method", "is_awaited"), [("basic_consume", False), ("basic_qos", True)])
def test_only_an_unanswered_subscription_is_not_awaited(monkeypatch, slow_method, is_awaited):
    monkeypatch.setattr(consumers, "SUBSCRIBED_WITHIN", 0.1)
    monkeypatch.setattr(consumers, "event", Mock())
    target = SimpleNamespace(vhost="/", lifetime=60)
    consumer = consumers.Consumer("reader", Ledger("load"), threading.Lock(), target, Meter(), {"queue": "orders"})
    connection = Mock()
    getattr(connection.channel.return_value, slow_method).side_effect = lambda *_, **__: time.sleep(SLOW)
    consumer.run = lambda: consumer._subscribe(connection)
    consumer.start()

    Session._stop_clients([], [consumer], within=1)

    assert consumer.is_alive() is not is_awaited
    consumer.join()
    assert not consumer.is_stuck
