# A planted defect: the consumer reconnects but never subscribes again.
services:
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 /planted.py forgetful
    volumes:
      - ./planted.py:/planted.py:ro
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
