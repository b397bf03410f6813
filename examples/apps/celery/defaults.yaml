# Celery with quorum queues, its default remote control and no restart policy.
#   make apps APPS=celery
#   rmqha verify --rmq-app=examples/apps/celery/defaults.yaml
services:
  producer:
    image: rmqha/example-celery
    command: python3 defaults.py
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-celery
    command: python3 -m celery --app defaults worker --concurrency 2
    labels:
      rmqha.role: app
      rmqha.received: '\] received (\S+)'
