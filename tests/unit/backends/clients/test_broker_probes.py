"""The probes read a broker's answers correctly, and commit nothing. The replies are those of RabbitMQ 4.2."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import Mock

import pika.exceptions
import pytest

from pytest_rmqha.backends.clients import probes
from pytest_rmqha.errors import ToolFailed
from pytest_rmqha.model.probes import Action, DeadLetter, Rejection, Right
from pytest_rmqha.model.queues.routing import Route

NAME_REFUSED = (403, "ACCESS_REFUSED - write access to exchange 'events' in vhost 'shop' refused for user 'app'")
TOPIC_REFUSED = (403, "ACCESS_REFUSED - write access to topic '' in exchange 'events' in vhost 'shop' refused")
INEQUIVALENT = (406, "PRECONDITION_FAILED - inequivalent arg 'alternate-exchange' for exchange 'events'")


@pytest.fixture
def endpoint(monkeypatch):
    monkeypatch.setattr(probes, "ARRIVES_WITHIN", 0.01)
    monkeypatch.setattr(probes, "STRAYS_WITHIN", 0.01)
    return Mock(host="127.0.0.1")


@pytest.fixture
def channel(endpoint):
    return endpoint.connect.return_value.channel.return_value


@pytest.mark.parametrize(
    ("action", "key", "reply", "is_refused"),
    [
        (Action.WRITE, None, NAME_REFUSED, True),
        (Action.WRITE, None, TOPIC_REFUSED, False),
        (Action.WRITE, "paid", TOPIC_REFUSED, True),
        (Action.CONFIGURE, None, INEQUIVALENT, False),
    ],
)
def test_only_a_refusal_of_that_right_counts(endpoint, channel, action, key, reply, is_refused):
    channel.tx_rollback.side_effect = pika.exceptions.ChannelClosedByBroker(*reply)
    channel.exchange_declare.side_effect = pika.exceptions.ChannelClosedByBroker(*reply)
    right = Right(vhost="shop", action=action, kind="exchange", name="events", key=key)

    assert probes.try_rights(endpoint, "shop", [right]) == ({right} if is_refused else set())


def test_routes_are_read_from_the_trace_and_each_message_is_rolled_back(endpoint, channel):
    def publish(_exchange, key, body, _properties):
        _queue, record = channel.basic_consume.call_args.args
        if key == "paid":
            record(channel, None, SimpleNamespace(headers={"routed_queues": ["orders"]}), body)

    channel.basic_publish.side_effect = publish

    trace = probes.trace_routes(endpoint, "shop", [Route("events", "paid"), Route("events", "untraced")])

    assert trace == {Route("events", "paid"): {"orders"}}
    requests = [name for name, _, _ in channel.method_calls if name.startswith(("tx_", "basic_publish"))]
    assert requests == ["tx_select", "basic_publish", "tx_rollback", "basic_publish", "tx_rollback"]


def test_route_to_a_missing_exchange_does_not_end_the_trace(endpoint, channel):
    unreported = []

    def publish(exchange, _key, _body, _properties):
        if exchange == "absent":
            unreported.append(pika.exceptions.ChannelClosedByBroker(404, "NOT_FOUND - no exchange 'absent'"))
            raise unreported[0]

    def process_events(_seconds):
        if unreported:  # as pika 1.5 does
            raise unreported.pop()

    channel.basic_publish.side_effect = publish
    endpoint.connect.return_value.process_data_events.side_effect = process_events

    trace = probes.trace_routes(endpoint, "shop", [Route("absent", "paid"), Route("events", "untraced")])

    assert trace == {Route("absent", "paid"): frozenset()}


@pytest.mark.parametrize(("died_in", "receiver"), [("orders", "dead"), ("audit", None)])
def test_copy_that_has_expired_in_another_queue_is_no_arrival(endpoint, channel, died_in, receiver):
    def publish(_exchange, _key, body, _properties):
        consumers = dict(call.args for call in channel.basic_consume.call_args_list)
        consumers["orders"](channel, Mock(), SimpleNamespace(headers=None), body)
        consumers["dead"](channel, Mock(), SimpleNamespace(headers={"x-first-death-queue": died_in}), body)

    channel.basic_publish.side_effect = publish
    rejection = Rejection(queue="orders", route=Route("events", "paid"), watched=("dead",), is_expected=True)

    assert probes.reject_messages(endpoint, "shop", [rejection]) == [DeadLetter(True, receiver)]
    assert (channel.basic_reject.call_count, channel.basic_ack.call_count) == (1, 1)


def test_closed_vhost_is_an_answer_and_a_lost_connection_is_none(endpoint):
    endpoint.connect.side_effect = pika.exceptions.ProbableAccessDeniedError()
    assert probes.try_rights(endpoint, "shop", []) is None

    endpoint.connect.side_effect = pika.exceptions.StreamLostError()
    with pytest.raises(ToolFailed, match="vhost shop could not be probed"):
        probes.try_rights(endpoint, "shop", [])
