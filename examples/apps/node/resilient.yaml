# amqplib with amqp-connection-manager, confirms and a short heartbeat.
# The comments in resilient.js name the setting that deals with each fault.
#   make apps APPS=node
#   rmqha verify --rmq-app=examples/apps/node/resilient.yaml
services:
  producer:
    image: rmqha/example-node
    command: node resilient.js producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-node
    command: node resilient.js consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
