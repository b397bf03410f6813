"""Writes and loads a Compose project whose services may have replicas."""

import yaml

from pytest_rmqha.importers.loader import load_deployment
from tests.support.advice import write_files

HOSTS = ["oak", "elm", "ash"]
IMAGE = "rabbitmq:4.1-management"
BROKER = {"image": IMAGE, "volumes": ["./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf", "data:/var/lib/rabbitmq"]}
BROKERS = {host: {**BROKER, "hostname": host} for host in HOSTS}
PROXY = {"image": "haproxy:3.0", "volumes": ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
PEERS = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@{host}\n" for n, host in enumerate(HOSTS, 1))
TWO = {"deploy": {"replicas": 2}}


def make_haproxy(hosts=HOSTS):
    return "listen amqp\n  bind :5672\n" + "".join(f"  server s{n} {host}:5672\n" for n, host in enumerate(hosts))


def load(folder, services, files=None):
    compose = yaml.safe_dump({"services": services}, sort_keys=False)
    write_files(
        folder, {"compose.yaml": compose, "rabbitmq.conf": PEERS, "haproxy.cfg": make_haproxy(), **(files or {})}
    )
    return load_deployment(folder)
