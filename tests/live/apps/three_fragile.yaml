# One service that publishes on three connections, of which one never returns.
services:
  producer:
    image: rmqha/example-pika
    command: python3 /three_publishers.py fragile
    volumes:
      - ./three_publishers.py:/three_publishers.py:ro
    labels:
      rmqha.role: app
