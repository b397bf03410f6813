# amqplib as in its tutorial, with a retry loop and without publisher confirms.
#   make apps APPS=node
#   rmqha verify --rmq-app=examples/apps/node/defaults.yaml
services:
  producer:
    image: rmqha/example-node
    command: node defaults.js producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-node
    command: node defaults.js consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
