# aio-pika as in its quick start: connect_robust with the default options.
#   make apps APPS=aio-pika
#   rmqha verify --rmq-app=examples/apps/aio-pika/defaults.yaml
services:
  producer:
    image: rmqha/example-aio-pika
    command: python3 defaults.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-aio-pika
    command: python3 defaults.py consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
