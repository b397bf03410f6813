# The program runs, but never connects.
services:
  worker:
    image: rmqha/example-pika
    command: [sh, -c, "echo waiting for settings.ini; exec sleep 600"]
    labels:
      rmqha.role: app
