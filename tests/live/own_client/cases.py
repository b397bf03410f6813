"""Tests as a team would write them from the guide. ``test_own_client.py`` runs them from the installed wheel.

Those with ``fails`` in their names are meant to fail.
"""

import time

import pika
import pytest
from pika.exceptions import AMQPError

from pytest_rmqha.testing import balancer_host_killed, client_cut, client_narrowed, client_slowed, killed

PERSISTENT = pika.BasicProperties(delivery_mode=2)
QUORUM = {"x-queue-type": "quorum"}


def connect(url, name="mine", attempts=20):
    parameters = pika.URLParameters(f"{url}?connection_attempts={attempts}&stack_timeout=3")
    parameters.client_properties = {"connection_name": name}
    return pika.BlockingConnection(parameters)


def open_channel(url, queue="orders", arguments=QUORUM, name="mine"):
    channel = connect(url, name).channel()
    channel.confirm_delivery()
    channel.queue_declare(queue, durable=True, arguments=arguments)
    return channel


def time_confirm(channel, body=b"order"):
    began = time.monotonic()
    channel.basic_publish("", "orders", body, PERSISTENT)
    return time.monotonic() - began


def drain(url, queue):
    bodies = []
    with connect(url) as connection:
        for method, _, body in connection.channel().consume(queue, auto_ack=True, inactivity_timeout=2):
            if method is None:
                break
            bodies.append(body)
    return bodies


def test_delay_and_bandwidth_are_healed_one_by_one(rmq_amqp_url, rmq_client_link, rmq_chaos):
    channel = open_channel(rmq_amqp_url)
    large = bytes(100_000)

    with rmq_chaos.inject(client_narrowed(rmq_client_link, kilobytes_per_second=50)):
        with rmq_chaos.inject(client_slowed(rmq_client_link, milliseconds=500)):
            assert time_confirm(channel) >= 1
        assert time_confirm(channel) < 1
        assert time_confirm(channel, large) >= 1.8

    assert time_confirm(channel, large) < 1.8


def test_cut_closes_open_and_new_connections(rmq_amqp_url, rmq_client_link, rmq_chaos):
    channel = open_channel(rmq_amqp_url)

    with rmq_chaos.inject(client_cut(rmq_client_link)):
        with pytest.raises(AMQPError):
            time_confirm(channel)
        with pytest.raises(AMQPError):
            connect(rmq_amqp_url, attempts=1)

    assert drain(rmq_amqp_url, "orders") == []


def test_silent_cut_hides_even_the_brokers_death(rmq_amqp_url, rmq_client_link, rmq_cluster, rmq_chaos):
    channel = open_channel(rmq_amqp_url)
    unconfirmed = channel.connection.channel()

    with rmq_chaos.inject(client_cut(rmq_client_link, silently=True)):
        unconfirmed.basic_publish("", "orders", b"dropped")
        with rmq_chaos.inject(killed(rmq_cluster, rmq_cluster.broker_of("mine"))):
            channel.connection.sleep(2)
            assert channel.connection.is_open
        with pytest.raises(Exception, match="Timeout"):
            connect(rmq_amqp_url, attempts=1)

    assert drain(rmq_amqp_url, "orders") == []


def test_consumer_reconnects_through_the_vip_on_a_proxied_link(rmq_amqp_url, rmq_client_link, rmq_vip, rmq_chaos):
    deliveries = open_channel(rmq_amqp_url).consume("orders", inactivity_timeout=1)
    assert next(deliveries) == (None, None, None)

    with rmq_chaos.inject(balancer_host_killed(rmq_vip.holder(), rmq_vip)):
        with pytest.raises(AMQPError):
            [next(deliveries) for _ in range(60)]
        channel = open_channel(rmq_amqp_url)
        time_confirm(channel, b"after")
        _, _, body = next(channel.consume("orders", inactivity_timeout=60))

    assert body == b"after"


def test_rpc_works_again_with_a_new_exclusive_reply_queue(rmq_amqp_url, rmq_cluster, rmq_chaos):
    def call(channel, question):
        reply_queue = channel.queue_declare("", exclusive=True).method.queue
        channel.basic_publish("", "rpc", question, pika.BasicProperties(reply_to=reply_queue))
        server = open_channel(rmq_amqp_url, "rpc", name="rpc-server")
        _, request, body = next(server.consume("rpc", auto_ack=True, inactivity_timeout=20))
        server.basic_publish("", request.reply_to, body.upper())
        server.connection.close()
        _, _, answer = next(channel.consume(reply_queue, auto_ack=True, inactivity_timeout=20))
        return answer

    client = open_channel(rmq_amqp_url, "rpc", name="rpc-client")
    assert call(client, "ping") == b"PING"
    broker = rmq_cluster.broker_of("rpc-client")

    with rmq_chaos.inject(killed(rmq_cluster, broker)):
        with pytest.raises(AMQPError):
            client.connection.channel()
        rmq_cluster.await_leader("rpc", other_than=broker, within=15)  # until then, 3.10 rejects a new publisher
        assert call(open_channel(rmq_amqp_url, "rpc"), "again") == b"AGAIN"


def test_fails_as_a_kill_loses_transient_messages(rmq_amqp_url, rmq_cluster, rmq_chaos):
    channel = open_channel(rmq_amqp_url, "ha.plain", arguments=None)  # no policy reaches this virtual host
    channel.basic_publish("", "ha.plain", b"order")

    with rmq_chaos.inject(killed(rmq_cluster, rmq_cluster.leader_of("ha.plain"))):
        pass

    assert drain(rmq_amqp_url, "ha.plain") == [b"order"]


def test_fails_as_no_leader_is_elected_without_a_fault(rmq_amqp_url, rmq_cluster):
    open_channel(rmq_amqp_url)

    rmq_cluster.await_leader("orders", other_than=rmq_cluster.leader_of("orders"), within=1)


def test_fails_as_no_client_uses_the_cut_link(rmq_amqp_url, rmq_client_link, rmq_chaos):
    with rmq_chaos.inject(client_cut(rmq_client_link)):
        pass


@pytest.mark.rmq_vhost_like("odrers")
def test_fails_as_its_virtual_host_is_mistyped(rmq_amqp_url):
    connect(rmq_amqp_url)
