"""A real broker requeues the messages of an earlier consumer that the run ends, and leaves the latest one alone."""

import pika

from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.stack.node import end_earlier_consumers


def subscribe(connection, queue):
    """Return the list that collects the bodies which arrive. They are never acknowledged."""
    bodies = []
    connection.channel().basic_consume(queue, lambda _channel, _method, _properties, body: bodies.append(body))
    return bodies


def await_delivery(connection, bodies):
    def poll():
        connection.process_data_events(0.1)
        return bodies

    await_match(poll, bool, what="a delivery", within=seconds(10))


def test_message_of_the_earlier_consumer_reaches_the_latest(rmq_amqp_url, rmq_stage):
    queue = rmq_stage.quorum("orders")
    parameters = pika.URLParameters(rmq_amqp_url)
    earlier = pika.BlockingConnection(parameters)
    earlier.sleep(1)  # the brokers are asked for the ages one after another
    with earlier, pika.BlockingConnection(parameters) as latest:
        held = subscribe(earlier, queue)
        latest.channel().basic_publish("", queue, b"order 1")
        await_delivery(earlier, held)
        received = subscribe(latest, queue)

        end_earlier_consumers(rmq_stage.cluster.any_answering().evaluate, rmq_stage.cluster.vhost)

        await_delivery(latest, received)
        earlier._impl._channels.clear()  # the broker has not told it that its channel is gone

    assert received == [b"order 1"]
