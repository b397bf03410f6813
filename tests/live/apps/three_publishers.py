"""Publishes on three connections. With the argument ``fragile``, the first that loses its connection never returns."""

import os
import sys
import threading
import time

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException

parameters = pika.URLParameters(os.environ["AMQP_URL"])
parameters.heartbeat, parameters.socket_timeout, parameters.stack_timeout = 5, 3, 5
gives_up = threading.Semaphore(sys.argv[1] == "fragile")


def publish():
    while True:
        try:
            with pika.BlockingConnection(parameters) as connection:
                channel = connection.channel()
                channel.queue_declare("orders", durable=True, arguments={"x-queue-type": "quorum"})
                channel.confirm_delivery()
                while True:
                    channel.basic_publish("", "orders", b"order")
                    connection.sleep(0.1)
        except (pika.exceptions.AMQPError, AMQPConnectorException, OSError) as error:
            if gives_up.acquire(blocking=False):
                print(f"giving up after {error!r}")
                return
        time.sleep(1)


threads = [threading.Thread(target=publish) for _ in range(3)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
