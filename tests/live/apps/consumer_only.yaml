# A sound application that never publishes, so A6 does not apply.
services:
  consumer:
    image: rmqha/example-pika
    command: python3 resilient.py consumer
    labels:
      rmqha.role: app
