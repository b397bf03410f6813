# A planted defect: the consumer subscribes again after reconnecting, but never processes or acknowledges another message.
services:
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 /planted.py stalled
    volumes:
      - ./planted.py:/planted.py:ro
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
