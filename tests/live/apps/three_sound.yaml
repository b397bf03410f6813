# One service that publishes on three connections, of which all return.
services:
  producer:
    image: rmqha/example-pika
    command: python3 /three_publishers.py sound
    volumes:
      - ./three_publishers.py:/three_publishers.py:ro
    labels:
      rmqha.role: app
