"""The hosts of a stack and what runs on them, as a run records them and as older runs imply them."""

from __future__ import annotations

from collections.abc import Collection

from pytest_rmqha.model.topology import HAPROXY, Topology
from pytest_rmqha.results.model import Manifest, StackHost, StackLayout

NO_VIP = "none"
"""The value of ``stack["vip"]`` for a stack without one."""
BROKER_FILES = frozenset({"rabbitmq.conf", "rabbitmq.config", "advanced.config", "enabled_plugins"})


def build_layout(topology: Topology) -> StackLayout:
    hosts = []
    for host in topology.hosts:
        brokers = [broker for broker in topology.brokers if broker.address == host.address]
        proxies = tuple(proxy.program for proxy in topology.balancers if proxy.address == host.address)
        hosts.append(StackHost(name=host.name, address=host.address, brokers=len(brokers), proxies=proxies))
    return StackLayout(tuple(hosts), topology.vip or "")


def find_layout(manifest: Manifest) -> StackLayout:
    """Return the recorded layout, or else what the other fields imply. It has no hosts if nothing is known."""
    if manifest.layout:
        return manifest.layout

    vip = str(manifest.stack.get("vip", NO_VIP))
    if manifest.deployment:
        hosts = [_read_row(name, address, services) for name, address, _, services in manifest.deployment.rows]
        if manifest.deployment.entry_point.startswith("VIP "):
            vip = manifest.deployment.entry_point.removeprefix("VIP ")
    else:
        hosts = [_infer_from_files(member, files) for member, files in manifest.config_sha256.items()]
    return StackLayout(tuple(hosts), "" if vip == NO_VIP else vip)


def _read_row(name: str, address: str, services: str) -> StackHost:
    """Return a host of a run that stored its programs only as a list such as "RabbitMQ (mq1), HAProxy, keepalived"."""
    programs = [service.partition(" ")[0].lower() for service in services.split(", ") if service]
    proxies = tuple(program for program in programs if program not in ("rabbitmq", "keepalived"))
    return StackHost(name=name, address=address, brokers=programs.count("rabbitmq"), proxies=proxies)


def _infer_from_files(member: str, files: Collection[str]) -> StackHost:
    if "haproxy.cfg" in files:
        return StackHost(member, proxies=(HAPROXY,))
    return StackHost(member, brokers=0 if BROKER_FILES.isdisjoint(files) else 1)
