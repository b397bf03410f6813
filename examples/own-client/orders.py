"""The code under test: a client that sends orders to a quorum queue, and reconnects after a failure."""

import contextlib
import time

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException

QUEUE = "orders"
CONNECTION_NAME = "order-service"
PERSISTENT = pika.BasicProperties(delivery_mode=2)
CONNECTION_ERRORS = (pika.exceptions.AMQPError, AMQPConnectorException, OSError)
RETRY_FOR = 60  # seconds
RETRY_EVERY = 0.5


class OrderClient:
    def __init__(self, url):
        self._parameters = pika.URLParameters(url)
        self._parameters.client_properties = {"connection_name": CONNECTION_NAME}
        self._connection = None
        self._channel = None

    def send(self, order):
        """Return once a broker has confirmed the order. If a confirm is lost, the order is sent twice."""
        self._retry(lambda channel: channel.basic_publish("", QUEUE, order.encode(), PERSISTENT, mandatory=True))

    def receive_all(self):
        """Empty the queue, and return the set of its orders."""
        orders = set()

        def receive(channel):
            while True:
                delivery, _properties, body = channel.basic_get(QUEUE)
                if delivery is None:
                    return
                orders.add(body.decode())
                channel.basic_ack(delivery.delivery_tag)

        self._retry(receive)
        return orders

    def close(self):
        if self._connection is not None:
            with contextlib.suppress(*CONNECTION_ERRORS):
                self._connection.close()
        self._connection = None

    def _connect(self):
        self._connection = pika.BlockingConnection(self._parameters)
        self._channel = self._connection.channel()
        self._channel.confirm_delivery()
        self._channel.queue_declare(QUEUE, durable=True, arguments={"x-queue-type": "quorum"})

    def _retry(self, action):
        """Call ``action`` with a channel, and again on a new connection for as long as it fails."""
        deadline = time.monotonic() + RETRY_FOR
        while True:
            try:
                if self._connection is None:
                    self._connect()
                action(self._channel)
                return
            except CONNECTION_ERRORS:
                self.close()
                if time.monotonic() > deadline:
                    raise
                time.sleep(RETRY_EVERY)
