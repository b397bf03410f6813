# Five brokers with long node names that listen for AMQP on 5673, behind two balancers; clients come to 5672 at the VIP.
# Five brokers take about 1 GB of memory.
#   pytest suites/ --rmq-topology=examples/five-brokers/compose.yaml --rmq-config=examples/five-brokers/config
name: five
x-broker: &broker
  image: rmqha/broker:3.10
  init: true
  labels: {rmqha.role: broker}
  environment: {RABBITMQ_USE_LONGNAME: "true", RABBITMQ_NODE_PORT: 5673}
x-balancer: &balancer
  image: rmqha/balancer:bookworm
  init: true
  cap_add: [NET_ADMIN, NET_RAW, NET_BROADCAST]
  labels: {rmqha.role: balancer, rmqha.vip: 198.19.8.100}
services:
  mq1:
    <<: *broker
    hostname: mq1.five.example
    networks: {backbone: {ipv4_address: 198.19.8.11}}
  mq2:
    <<: *broker
    hostname: mq2.five.example
    networks: {backbone: {ipv4_address: 198.19.8.12}}
  mq3:
    <<: *broker
    hostname: mq3.five.example
    networks: {backbone: {ipv4_address: 198.19.8.13}}
  mq4:
    <<: *broker
    hostname: mq4.five.example
    networks: {backbone: {ipv4_address: 198.19.8.14}}
  mq5:
    <<: *broker
    hostname: mq5.five.example
    networks: {backbone: {ipv4_address: 198.19.8.15}}
  lb1:
    <<: *balancer
    hostname: lb1
    networks: {backbone: {ipv4_address: 198.19.8.21}}
  lb2:
    <<: *balancer
    hostname: lb2
    networks: {backbone: {ipv4_address: 198.19.8.22}}
networks:
  backbone:
    internal: true
    ipam: {config: [{subnet: 198.19.8.0/24}]}
