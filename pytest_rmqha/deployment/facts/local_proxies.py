"""Finds the proxies that do not offer AMQP on the addresses of their hosts.

A *local proxy* offers it only on loopback, to the applications on its own host. A *foreign VIP* is an address that
something outside the files, such as Pacemaker, gives to one proxy at a time.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from pytest_rmqha.deployment.facts.broker_routes import list_names
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import DEFAULT_MANAGEMENT_PORTS, WILDCARD_HOSTS, read_binds
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.formats.nginx.nginx_routes import read_nginx_routes
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK, amqp_ports, management_ports
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, ServiceEndpoint, Topology

Files = Sequence[ConfigFile]
ASSUMPTION = (
    "the proxy offers AMQP only on loopback, so its clients run on its own host, and stop when that host does. "
    "The copy lets the test clients in there. A killed proxy host shows only that clients on the other hosts are "
    "still served; an application whose own proxy stops has no other."
)


class ProxyPort(NamedTuple):
    """An address of a proxy that leads to AMQP, or else to the management API."""

    file: ConfigFile
    line: int
    host: str
    port: int
    is_amqp: bool
    expects_proxy: bool

    @property
    def is_on_loopback(self) -> bool:
        return self.host.startswith(LOOPBACK)


def find_local_proxies(topology: Topology, members: Mapping[str, Files]) -> dict[str, list[ProxyPort]]:
    """Return the ports of each local proxy that other hosts cannot reach, by its service."""
    local_proxies = {}
    for proxy in topology.standalone_proxies:
        brokers = [members[broker.service] for broker in topology.brokers]
        ports = list(_read_ports(proxy, members[proxy.service], brokers))
        amqp = [port for port in ports if port.is_amqp]
        if amqp and all(port.is_on_loopback for port in amqp):
            open_numbers = {port.port for port in ports if not port.is_on_loopback}
            local_proxies[proxy.service] = [port for port in ports if port.port not in open_numbers]
    return local_proxies


def describe_local_proxies(topology: Topology, members: Mapping[str, Files]) -> tuple[str, ...]:
    """Return the assumption about the local proxies, if there are any."""
    services = ", ".join(find_local_proxies(topology, members))
    return (f"{services}: {ASSUMPTION}",) if services else ()


def find_foreign_vip(topology: Topology, members: Mapping[str, Files]) -> list[ProxyPort]:
    """Return the proxies' public AMQP ports if all are on one address that no host has, which is their ``host``."""
    if topology.vip or not topology.is_sealed:  # a Compose file that runs as it is written may have further networks
        return []
    addresses_by_name = dict(list_names(topology))
    brokers = [members[broker.service] for broker in topology.brokers]
    ports = []
    for proxy in topology.balancers:
        for port in _read_ports(proxy, members[proxy.service], brokers):
            resolved = port._replace(host=addresses_by_name.get(port.host, port.host))
            if resolved.is_amqp and not resolved.is_on_loopback:
                ports.append(resolved)

    if len({port.host for port in ports}) != 1:
        return []
    own_addresses = {*WILDCARD_HOSTS, *(member.address for member in topology.members)}
    return [port for port in ports if is_ipv4(port.host) and port.host not in own_addresses]


def _read_ports(proxy: BalancerSpec, files: Files, brokers: Sequence[Files]) -> Iterator[ProxyPort]:
    if proxy.program == HAPROXY:
        return _read_haproxy_ports(files, dict(proxy.environment), brokers)
    return _read_nginx_ports(files, brokers)


def _read_haproxy_ports(files: Files, environment: Mapping[str, str], brokers: Sequence[Files]) -> Iterator[ProxyPort]:
    amqp = [ServiceEndpoint(port) for port in (*amqp_ports(brokers), *DEFAULT_AMQP_PORTS)]
    management = [ServiceEndpoint(port) for port in (*management_ports(brokers), *DEFAULT_MANAGEMENT_PORTS)]
    for bind in read_binds(files, environment):
        amqp_route = bind.find_route(amqp, DEFAULT_AMQP_PORTS)
        route = amqp_route or bind.find_route(management, DEFAULT_MANAGEMENT_PORTS)
        if route:
            yield ProxyPort(
                file=bind.file,
                line=bind.line,
                host=bind.host,
                port=route.port,
                is_amqp=amqp_route is not None,
                expects_proxy=bind.expects_proxy,
            )


def _read_nginx_ports(files: Files, brokers: Sequence[Files]) -> Iterator[ProxyPort]:
    """Yield only the ports for AMQP, because no scenario needs the management API through nginx."""
    broker_ports = amqp_ports(brokers)
    for route in read_nginx_routes(files, with_loopback=True):
        if any(server.port in broker_ports for server in route.servers):
            yield ProxyPort(
                file=route.file,
                line=route.line,
                host=route.host,
                port=route.port,
                is_amqp=True,
                expects_proxy=route.expects_proxy,
            )
