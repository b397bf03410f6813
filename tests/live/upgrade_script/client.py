"""A publisher or a consumer that shares no code with the product. It prints each confirmed or delivered message."""

import itertools
import sys
import time
import uuid

import pika

mode, addresses, user, password, vhost, *target = sys.argv[1:]


def publish(channel):
    exchange, routing_key = target
    channel.confirm_delivery()
    while True:
        body = uuid.uuid4().hex
        channel.basic_publish(exchange, routing_key, body, pika.BasicProperties(delivery_mode=2))
        sys.stdout.write(f"{body}\n")
        channel.connection.sleep(0.02)


def consume(channel):
    channel.basic_qos(prefetch_count=100)
    for delivery, _properties, body in channel.consume(*target):
        sys.stdout.write(f"{body.decode()}\n")
        channel.basic_ack(delivery.delivery_tag)


for address in itertools.cycle(addresses.split(",")):
    credentials = pika.PlainCredentials(user, password)
    parameters = pika.ConnectionParameters(address, 5672, vhost, credentials, socket_timeout=2, heartbeat=10)
    try:
        with pika.BlockingConnection(parameters) as connection:
            {"publish": publish, "consume": consume}[mode](connection.channel())
    except (pika.exceptions.AMQPError, OSError):
        time.sleep(0.5)
