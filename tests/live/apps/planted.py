"""A consumer that works until it loses its first connection, and then shows the defect that its argument names.

``forgetful`` reconnects without subscribing. ``stalled`` subscribes again, but ignores what is delivered.
``leaky`` works again, but holds a second connection. ``exiting`` ends, and so depends on a restart policy.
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
defect = sys.argv[1]
after_reconnecting = {"forgetful": None, "stalled": ignore, "leaky": process, "exiting": process}[defect]
callback, has_connected, leaked = process, False, []
while True:
    try:
        with pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})
            channel.basic_qos(prefetch_count=10)
            if callback:
                channel.basic_consume(QUEUE, callback)
            if defect == "leaky" and has_connected:
                unattended = pika.URLParameters(os.environ["AMQP_URL"] + "?heartbeat=0")
                leaked.append(pika.BlockingConnection(unattended))
            callback, has_connected = after_reconnecting, True
            print("connected")
            while True:
                connection.sleep(1)
    except (pika.exceptions.AMQPError, AMQPConnectorException, OSError) as error:
        if defect == "exiting":
            sys.exit(f"exiting after {error!r}")
        print(f"reconnecting after {error!r}")
    time.sleep(1)
