# pika with confirms, a short heartbeat and a loop that reconnects and subscribes again.
# The comments in resilient.py name the setting that deals with each fault.
#   make apps APPS=pika
#   rmqha verify --rmq-app=examples/apps/pika/resilient.yaml
services:
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command: python3 resilient.py consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
