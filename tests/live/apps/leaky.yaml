# A planted defect: the consumer opens two connections whenever it reconnects, and never closes one of them.
services:
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 /planted.py leaky
    volumes:
      - ./planted.py:/planted.py:ro
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
