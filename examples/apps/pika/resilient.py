"""A pika work queue that survives fail-overs. Run it with the argument ``producer`` or ``consumer``."""

import os
import sys
import time
import uuid

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException

QUEUE = "orders"
PERSISTENT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)

parameters = pika.URLParameters(os.environ["AMQP_URL"])
# VIP holder killed: nothing closes the connection, so only a heartbeat reveals that it is dead.
parameters.heartbeat = 5
parameters.socket_timeout = 3
parameters.stack_timeout = 5
# Memory alarm: wait. A blocked broker does not notice a closed connection, so each timeout would leave one behind.
parameters.blocked_connection_timeout = None

unconfirmed = []


def produce(channel):
    # Broker isolated or killed: basic_publish waits for the confirm. An order without one is published again.
    channel.confirm_delivery()
    while True:
        due = time.monotonic() + 0.05
        if not unconfirmed:
            unconfirmed.append(uuid.uuid4().hex)
        channel.basic_publish("", QUEUE, unconfirmed[0], PERSISTENT, mandatory=True)
        print("sent", unconfirmed.pop())
        channel.connection.sleep(max(0, due - time.monotonic()))


def process(channel, method, _properties, body):
    print("received", body.decode())
    channel.basic_ack(method.delivery_tag)


def consume(channel):
    channel.basic_qos(prefetch_count=10)
    channel.basic_consume(QUEUE, process)
    channel.start_consuming()  # returns if the broker cancels the consumer


work = {"producer": produce, "consumer": consume}[sys.argv[1]]
# Broker killed, cluster restarted, or down at the start: connect, declare and subscribe again, without a limit.
while True:
    try:
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})
            work(channel)
    # Leader killed: AMQPError includes a closed channel and a negative confirm.
    except (pika.exceptions.AMQPError, AMQPConnectorException, OSError) as error:
        print(f"reconnecting after {error!r}")
    time.sleep(1)
