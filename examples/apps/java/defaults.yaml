# The Java client as in its tutorial: automatic recovery, without publisher confirms.
#   make apps APPS=java
#   rmqha verify --rmq-app=examples/apps/java/defaults.yaml
services:
  producer:
    image: rmqha/example-java
    command: java Defaults producer
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-java
    command: java Defaults consumer
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
