"""A consumer that works until it loses its first connection, and then only looks alive.

``forgetful`` reconnects without subscribing. ``stalled`` subscribes again, but ignores what is delivered.
"""

import os
import sys
import time

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException

QUEUE = "orders"


def process(channel, method, properties, body):
    print("received", body.decode())
    channel.basic_ack(method.delivery_tag)


def ignore(channel, method, properties, body):
    pass


parameters = pika.URLParameters(os.environ["AMQP_URL"])
parameters.heartbeat = 5
after_reconnecting = {"forgetful": None, "stalled": ignore}[sys.argv[1]]
callback = process
while True:
    try:
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})
            channel.basic_qos(prefetch_count=10)
            if callback:
                channel.basic_consume(QUEUE, callback)
            callback = after_reconnecting
            print("connected")
            while True:
                connection.sleep(1)
    except (pika.exceptions.AMQPError, AMQPConnectorException, OSError) as error:
        print(f"reconnecting after {error!r}")
    time.sleep(1)
