x-broker: &broker
  image: rabbitmq:3.10-management
  restart: unless-stopped
  environment:
    RABBITMQ_ERLANG_COOKIE: sample-only-cookie-93
services:
  hub1:
    <<: *broker
    hostname: hub1
    volumes:
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./definitions.json:/etc/rabbitmq/definitions.json:ro
      - hub1:/var/lib/rabbitmq
  hub2:
    <<: *broker
    hostname: hub2
    depends_on: [hub1]
    entrypoint: /usr/local/bin/join.sh
    volumes:
      - ./join.sh:/usr/local/bin/join.sh:ro
      - hub2:/var/lib/rabbitmq
  hub3:
    <<: *broker
    hostname: hub3
    depends_on: [hub1]
    entrypoint: /usr/local/bin/join.sh
    volumes:
      - ./join.sh:/usr/local/bin/join.sh:ro
      - hub3:/var/lib/rabbitmq
  haproxy:
    image: haproxy:2.6
    ports: ["5672:5672"]
    depends_on: [hub1, hub2, hub3]
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
volumes:
  hub1:
  hub2:
  hub3:
