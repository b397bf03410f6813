"""A Compose project with a broker and three balancers, each of which gets its files in another way."""

from pathlib import Path

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.edits.workspace import copy_folder
from pytest_rmqha.fix.output.deploy_commands import format_deployment
from pytest_rmqha.importers.loader import load_deployment

COMPOSE = """\
x-haproxy: &haproxy
  entrypoint: [haproxy, -W, -db, -f, /etc/haproxy/haproxy.cfg]
  stop_grace_period: 1s
x-keepalived: &keepalived
  image: {balancer_image}
  entrypoint: [keepalived, --dont-fork, --log-console]
  cap_add: [NET_ADMIN, NET_RAW]
  stop_grace_period: 3s
services:
  bus:
    image: {broker_image}
    hostname: bus
    networks: {{default: {{ipv4_address: {network}.10}}}}
    volumes:
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./definitions.json:/etc/rabbitmq/definitions.json:ro
  built:
    <<: *haproxy
    build: ./built
    networks: {{default: {{ipv4_address: {network}.11}}}}
  built-vrrp:
    <<: *keepalived
    network_mode: service:built
    volumes: [./built-vrrp/keepalived.conf:/etc/keepalived/keepalived.conf:ro]
  folder:
    <<: *haproxy
    image: {balancer_image}
    networks: {{default: {{ipv4_address: {network}.12}}}}
    volumes: [./folder:/etc/haproxy:ro]
  folder-vrrp:
    <<: *keepalived
    network_mode: service:folder
    volumes: [./folder-vrrp:/etc/keepalived:ro]
  single:
    <<: *haproxy
    image: {balancer_image}
    network_mode: service:single-vrrp
    volumes: ["${{PWD}}/single/haproxy.cfg:/etc/haproxy/haproxy.cfg:ro"]
  single-vrrp:
    <<: *keepalived
    networks: {{default: {{ipv4_address: {network}.13}}}}
    volumes: [./single-vrrp/keepalived.conf:/etc/keepalived/keepalived.conf:ro]
networks:
  default:
    internal: true
    ipam: {{config: [{{subnet: {network}.0/24}}]}}
"""
HAPROXY = """\
defaults
  timeout connect 1s
  timeout client 1m
  timeout server 1m
listen amqp
  bind :5672
  server bus {network}.10:5672 check
frontend edition
  mode http
  bind :8080
  http-request return status 200 content-type text/plain string first-edition
"""
KEEPALIVED = """\
global_defs {{
  router_id first-edition
}}
vrrp_instance VI_1 {{
  interface eth0
  virtual_router_id 51
  priority {priority}
  virtual_ipaddress {{
    {network}.100
  }}
}}
"""
BALANCERS = ("built", "folder", "single")


def write_project(folder, network="198.18.7", balancer_image="haproxy:lts", broker_image="rabbitmq:4.3-management"):
    """Write the project. Each file that a program reads contains "first-edition"."""
    files = {
        "compose.yaml": COMPOSE.format(network=network, balancer_image=balancer_image, broker_image=broker_image),
        "rabbitmq.conf": "load_definitions = /etc/rabbitmq/definitions.json\ncluster_name = first-edition\n",
        "definitions.json": '{"vhosts": [{"name": "first-edition"}]}\n',
        "built/Dockerfile": f"FROM {balancer_image}\nCOPY haproxy.cfg /etc/haproxy/haproxy.cfg\n",
    }
    for priority, balancer in enumerate(BALANCERS, 100):
        files[f"{balancer}/haproxy.cfg"] = HAPROXY.format(network=network)
        files[f"{balancer}-vrrp/keepalived.conf"] = KEEPALIVED.format(network=network, priority=priority)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def plan_deployment(folder, copy, *patterns, old="first-edition", new="second-edition"):
    """Replace a text in a copy of the folder, as ``rmqha fix`` would, and return the lines that deploy the change."""
    copy_folder(folder, copy)
    before = Configuration.of_deployment(load_deployment(copy))
    paths: list[Path] = []
    for pattern in patterns:
        paths += copy.glob(pattern)
    for path in paths:
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))
    return format_deployment(before, Configuration.of_deployment(load_deployment(copy)), copy, folder)
