"""Tests that share one virtual host, in this order. ``test_own_client.py`` runs them from the installed wheel."""

import pika
import pytest
from pika.exceptions import AMQPError

from pytest_rmqha.testing import client_cut

QUORUM = {"x-queue-type": "quorum"}


def connect(url, name="mine"):
    parameters = pika.URLParameters(f"{url}?connection_attempts=5&heartbeat=0")
    parameters.client_properties = {"connection_name": name}
    return pika.BlockingConnection(parameters)


@pytest.fixture(scope="module")
def vhost(rmq_vhost_factory):
    with rmq_vhost_factory(with_link=True) as vhost:
        yield vhost


@pytest.fixture(scope="module")
def channel(vhost):
    channel = connect(vhost.url).channel()
    channel.confirm_delivery()
    channel.queue_declare("orders", durable=True, arguments=QUORUM)
    return channel


@pytest.mark.rmq_default_queue_type("quorum")
def test_queue_without_a_type_is_a_quorum_queue(rmq_amqp_url, rmq_cluster):
    with connect(rmq_amqp_url) as connection:
        connection.channel().queue_declare("orders", durable=True)

    rmq_cluster.await_synced("orders", copies=3)


def test_each_broker_has_a_url(vhost, channel, rmq_broker_urls, rmq_cluster):
    channel.basic_publish("", "orders", b"order 1")

    for node, own_url, shared_url in zip(rmq_cluster.nodes, rmq_broker_urls, vhost.broker_urls, strict=True):
        with connect(own_url, f"own-{node}"), connect(shared_url, f"shared-{node}"):
            assert rmq_cluster.broker_of(f"own-{node}") == node
            assert rmq_cluster.broker_of(f"shared-{node}") == node


def test_fault_reaches_a_connection_of_an_earlier_test(vhost, channel, rmq_chaos):
    _, _, body = channel.basic_get("orders", auto_ack=True)
    assert body == b"order 1"

    with rmq_chaos.inject(client_cut(vhost.link)), pytest.raises(AMQPError):
        channel.basic_publish("", "orders", b"order 2")


def test_asks_for_a_rebuild(vhost, rmq_stage):
    assert vhost.cluster.depth("orders") == 0

    rmq_stage.request_rebuild()


def test_url_works_after_the_rebuild(vhost):
    assert not vhost.cluster.any_answering().api.queues(vhost.cluster.vhost)

    with connect(vhost.url) as connection:
        connection.channel().queue_declare("orders", durable=True, arguments=QUORUM)
