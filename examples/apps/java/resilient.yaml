# The Java client with confirms, a short heartbeat and a loop that reconnects and subscribes again.
# The comments in Resilient.java name the setting that deals with each fault.
#   make apps APPS=java
#   rmqha verify --rmq-app=examples/apps/java/resilient.yaml
services:
  producer:
    image: rmqha/example-java
    command: java Resilient producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-java
    command: java Resilient consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
