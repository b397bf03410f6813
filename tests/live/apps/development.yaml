# A file for local development: it has a broker of its own, and a companion that the consumer needs before it starts.
services:
  rabbitmq:
    image: rabbitmq:4-management
    ports: ["5672:5672"]
  store:
    image: rmqha/example-pika
    command: [python3, -c, "import signal, socket; server = socket.create_server(('', 8000)); signal.pause()"]
  producer:
    image: rmqha/example-pika
    command: python3 resilient.py producer
    depends_on: [rabbitmq]
    labels:
      rmqha.role: app
      rmqha.sent: '^sent (\S+)'
  consumer:
    image: rmqha/example-pika
    command:
      - sh
      - -c
      - |
        until python3 -c "import socket; socket.create_connection(('store', 8000), 2)"; do sleep 0.2; done
        AMQP_URL=$$BROKER_URL exec python3 resilient.py consumer
    environment:
      BROKER_URL: amqp://${AMQP_USER}:${AMQP_PASSWORD}@rabbitmq:${AMQP_PORT}/${AMQP_VHOST}
    depends_on: [rabbitmq, store]
    labels:
      rmqha.role: app
      rmqha.received: '^received (\S+)'
