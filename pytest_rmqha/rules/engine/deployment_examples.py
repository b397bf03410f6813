"""Builds the examples of the rules for whole deployments. Unlike the others, they do not rest on ``BASE_STACK``."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.rules.engine.examples import BROKERS, VIP, FileTexts, block, text_file

HOSTNAME = "hostname: SERVICE"
DATA_VOLUME = "volumes: [./data/SERVICE:/var/lib/rabbitmq]"
MIRROR_ALL = """rabbitmqctl set_policy ha '.*' '{"ha-mode": "all", "ha-sync-mode": "automatic"}'"""
_STATEFUL_SET = """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: rmq}
spec:
  replicas: 3
  serviceName: rmq
  podManagementPolicy: Parallel
  template:
    metadata:
      labels: {app: rmq}
    spec:
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {matchLabels: {app: rmq}}
      containers:
        - name: rabbitmq
          image: rabbitmq:3.13-management
          args: [rabbitmq-server]
          readinessProbe: {tcpSocket: {port: 5672}}
          volumeMounts: [{name: data, mountPath: /var/lib/rabbitmq}]
"""
CLAIM_TEMPLATE = """\
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
"""


def compose_project(*keys: str, brokers: Sequence[str] = BROKERS, proxies: Sequence[str] = ()) -> FileTexts:
    """Return a project in which each broker has these keys. ``SERVICE`` in them stands for the broker's name."""
    lines = ["services:"]
    for broker in brokers:
        lines += [f"  {broker}:", "    image: rabbitmq:3.13-management"]
        lines += [f"    {key}".replace("SERVICE", broker) for key in keys]
    for proxy in proxies:
        lines += [f"  {proxy}:", "    image: haproxy:2.8"]
        lines.append("    volumes: [./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg]")
    return text_file("compose.yaml", *lines)


def stateful_set(old: str = "", new: str = "") -> FileTexts:
    """Return a StatefulSet whose pods have no finding, or one with this replacement."""
    return {"rabbitmq.yaml": (_STATEFUL_SET + CLAIM_TEMPLATE).replace(old, new)}


def shared_hosts(*, bind: str = ":5673", only_own_broker: bool = False) -> FileTexts:
    """Return the folders of three servers, each with a broker, HAProxy and keepalived."""
    addresses = {host: f"198.18.0.{number}" for number, host in enumerate(BROKERS, 1)}
    peers = [f"cluster_formation.classic_config.nodes.{number} = rabbit@{host}" for number, host in enumerate(BROKERS)]
    files: FileTexts = {}
    for host in BROKERS:
        listed = [host] if only_own_broker else BROKERS
        servers = [f"    server {name} {addresses[name]}:5672 check" for name in listed]
        instance = block("vrrp_instance one", "interface eth0", block("virtual_ipaddress", f"{VIP}/24"))
        files |= text_file(f"{host}/haproxy.cfg", "listen amqp", f"    bind {bind}", *servers)
        files |= text_file(f"{host}/keepalived.conf", instance)
        files |= text_file(f"{host}/rabbitmq.conf", *peers)
    return files
