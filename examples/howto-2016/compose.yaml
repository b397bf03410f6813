# Three brokers and two balancers, each with haproxy, nginx, keepalived and rsyslog. Two VIPs: .45 for nginx, .46 for RabbitMQ.
# README.md says how to build the balancers' image.
name: howto-2016

x-broker: &broker
  image: rmqha/broker:3.10
  init: true
  stop_grace_period: 30s

x-balancer: &balancer
  image: howto-2016/balancer
  init: true
  stop_grace_period: 5s
  cap_add: [NET_ADMIN, NET_RAW, NET_BROADCAST]
  sysctls: {net.ipv4.ip_nonlocal_bind: 1}
  # The VIP by which clients reach the brokers. The other one is in keepalived.conf.
  labels: {rmqha.role: balancer, rmqha.vip: 198.18.40.46}

services:
  rmq1:
    <<: *broker
    hostname: rmq1
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: 198.18.40.40}}
  rmq2:
    <<: *broker
    hostname: rmq2
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: 198.18.40.41}}
  rmq3:
    <<: *broker
    hostname: rmq3
    labels: {rmqha.role: broker}
    networks: {stack: {ipv4_address: 198.18.40.42}}
  lb1:
    <<: *balancer
    hostname: lb1
    networks: {stack: {ipv4_address: 198.18.40.43}}
  lb2:
    <<: *balancer
    hostname: lb2
    networks: {stack: {ipv4_address: 198.18.40.44}}

networks:
  stack:
    internal: true
    ipam: {config: [{subnet: 198.18.40.0/24}]}
