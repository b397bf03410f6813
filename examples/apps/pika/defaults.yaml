# pika as in its tutorial, with a retry loop and without publisher confirms.
#   make apps APPS=pika
#   rmqha verify --rmq-app=examples/apps/pika/defaults.yaml
services:
  producer:
    image: rmqha/example-pika
    command: python3 defaults.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 defaults.py consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
