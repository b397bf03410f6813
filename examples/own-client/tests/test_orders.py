"""Ordinary tests of the project's own client. Each fault lasts for its ``with`` block, and is then healed."""

import pytest
from orders import CONNECTION_NAME, QUEUE, OrderClient

from pytest_rmqha.testing import balancer_host_killed, isolated, killed, stopped_whole


@pytest.fixture
def client(rmq_amqp_url):
    """The URL leads through the VIP to a virtual host of this test, which is also the one that rmq_cluster sees."""
    client = OrderClient(rmq_amqp_url)
    yield client
    client.close()


def test_orders_survive_a_killed_leader(client, rmq_cluster, rmq_chaos):
    client.send("before")
    leader = rmq_cluster.leader_of(QUEUE)

    with rmq_chaos.inject(killed(rmq_cluster, leader)):
        client.send("during")

    assert client.receive_all() == {"before", "during"}


def test_client_leaves_a_partitioned_broker(client, rmq_cluster, rmq_links, rmq_chaos):
    client.send("before")
    broker = rmq_cluster.broker_of(CONNECTION_NAME)

    with rmq_chaos.inject(isolated(rmq_cluster, rmq_links, broker)):
        client.send("during")

    assert client.receive_all() == {"before", "during"}


def test_orders_survive_a_restart_in_the_wrong_order(client, rmq_cluster, rmq_chaos):
    client.send("before")
    brokers = rmq_cluster.nodes

    # The broker that stopped last should start first. Here it starts last, when the block ends.
    with rmq_chaos.inject(stopped_whole(rmq_cluster, stop=brokers, start=brokers)):
        assert not any(broker.answers() for broker in brokers)
    client.send("after")

    assert client.receive_all() == {"before", "after"}


def test_client_follows_a_dropped_vip(client, rmq_vip, rmq_chaos):
    client.send("before")
    holder = rmq_vip.holder()

    with rmq_chaos.inject(balancer_host_killed(holder, rmq_vip)):
        client.send("during")  # the URL stays the same
        assert rmq_vip.holder() != holder

    assert client.receive_all() == {"before", "during"}
