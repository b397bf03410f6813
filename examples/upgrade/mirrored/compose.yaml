x-broker: &broker
  image: rabbitmq:3.13-management
  restart: unless-stopped
  environment:
    RABBITMQ_ERLANG_COOKIE: example-only-5b1e

services:
  mq1:
    <<: *broker
    hostname: mq1
    volumes:
      - mq1:/var/lib/rabbitmq
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
  mq2:
    <<: *broker
    hostname: mq2
    volumes:
      - mq2:/var/lib/rabbitmq
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
  mq3:
    <<: *broker
    hostname: mq3
    volumes:
      - mq3:/var/lib/rabbitmq
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro

volumes:
  mq1:
  mq2:
  mq3:
