# The consumer exits when it loses its connection, and its restart policy brings it back.
services:
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 /planted.py exiting
    restart: on-failure
    volumes:
      - ./planted.py:/planted.py:ro
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
