"""The work queue of pika's tutorial, in a retry loop. Run it with the argument ``producer`` or ``consumer``."""

import os
import sys
import time
import uuid

import pika

QUEUE = "orders"
PERSISTENT = pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent)


def produce(channel):
    while True:
        order = uuid.uuid4().hex
        channel.basic_publish("", QUEUE, order, PERSISTENT)
        print("sent", order)
        channel.connection.sleep(0.05)


def process(channel, method, _properties, body):
    print("received", body.decode())
    channel.basic_ack(method.delivery_tag)


def consume(channel):
    channel.basic_qos(prefetch_count=10)
    channel.basic_consume(QUEUE, process)
    channel.start_consuming()


work = {"producer": produce, "consumer": consume}[sys.argv[1]]
while True:
    try:
        with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
            channel = connection.channel()
            channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})
            work(channel)
    except pika.exceptions.AMQPConnectionError as error:
        print(f"reconnecting after {error!r}")
    time.sleep(1)
