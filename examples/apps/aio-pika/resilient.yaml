# aio-pika with a short heartbeat, a retried first connection and republishing.
# The comments in resilient.py name the setting that deals with each fault.
#   make apps APPS=aio-pika
#   rmqha verify --rmq-app=examples/apps/aio-pika/resilient.yaml
services:
  producer:
    image: rmqha/example-aio-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-aio-pika
    command: python3 resilient.py consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
