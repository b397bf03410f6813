# Celery without remote control, with late acknowledgements, short heartbeats and prompt reconnection.
# The comments in resilient.py name the setting that deals with each fault.
#   make apps APPS=celery
#   rmqha verify --rmq-app=examples/apps/celery/resilient.yaml
services:
  producer:
    image: rmqha/example-celery
    command: python3 resilient.py
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-celery
    command: python3 -m celery --app resilient worker --concurrency 2 --without-gossip --without-mingle --without-heartbeat
    labels:
      rmqha.role: app
      rmqha.received: '\] received (\S+)'
