"""Decides which routes of a proxy lead to the brokers, and with which protocol other than AMQP.

The plan asks with the listeners in the brokers' files. The scenario adds those that the running brokers report.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.routes import read_routes
from pytest_rmqha.formats.nginx.nginx_routes import read_nginx_routes
from pytest_rmqha.formats.rabbitmq.listeners import amqp_ports
from pytest_rmqha.formats.rabbitmq.plugin_listeners import is_own_machine, read_plugin_listeners
from pytest_rmqha.formats.route import PortRoute, RouteServer
from pytest_rmqha.model.client_protocols import KINDS_BY_USUAL_PORT, ListenerKind
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, Topology

Files = Mapping[str, Sequence[ConfigFile]]
KindsByPort = Mapping[int, ListenerKind | None]
"""None stands for a listener that is not greeted, such as that of AMQP or Prometheus."""


@dataclass(frozen=True)
class ProxyRoute:
    """A route of one proxy. ``kind`` is None unless it leads to a listener that can be greeted."""

    proxy: BalancerSpec
    route: PortRoute
    kind: ListenerKind | None
    servers: Mapping[str, RouteServer]
    """Those of its servers that are brokers, by the broker's service."""


def list_proxy_routes(topology: Topology, files: Files, running: KindsByPort | None = None) -> Iterator[ProxyRoute]:
    """Yield the routes of all proxies. ``running`` has the listeners that the brokers report."""
    broker_files = [files[broker.service] for broker in topology.brokers]
    kinds: dict[int, ListenerKind | None] = dict.fromkeys(amqp_ports(broker_files))
    for own_files in broker_files:
        kinds.update(read_plugin_listeners(own_files))
    kinds.update(running or {})

    for proxy in topology.balancers:
        if proxy.program == HAPROXY:
            routes = read_routes(files[proxy.service], dict(proxy.environment))
        else:
            routes = read_nginx_routes(files[proxy.service])
        for route in routes:
            if route.blocked_by and not route.servers:  # they are all disabled, so it leads nowhere
                continue
            servers = _find_broker_servers(route, proxy, topology)
            yield ProxyRoute(proxy, route, _find_kind(route, list(servers.values()), kinds), servers)


def _find_broker_servers(route: PortRoute, proxy: BalancerSpec, topology: Topology) -> dict[str, RouteServer]:
    servers = {}
    for server in route.servers:
        if is_own_machine(server.host):
            addresses = [proxy.address]
        else:
            addresses = resolve(server.host, topology) or resolve(server.host.partition(".")[0], topology)
        for broker in topology.brokers:
            if broker.address in addresses:
                servers[broker.service] = server
    return servers


def _find_kind(route: PortRoute, servers: Sequence[RouteServer], kinds: KindsByPort) -> ListenerKind | None:
    """Return what the servers listen for. If nothing listens, a plugin's usual port shows what was meant."""
    ports = [server.port for server in servers if server.port is not None]
    for port in ports:
        if port in kinds:
            return kinds[port]
    for port in ports:
        if port in KINDS_BY_USUAL_PORT and not route.is_in_range:  # a range may include it by chance
            return KINDS_BY_USUAL_PORT[port]

    meant = KINDS_BY_USUAL_PORT.get(route.port)
    if ports and meant and any(kind and kind.protocol == meant.protocol for kind in kinds.values()):
        return None if route.is_in_range else meant
    return None


def resolve(host: str, topology: Topology) -> list[str]:
    """Return the addresses of the stack that a name or an address stands for. No name server is asked."""
    own_addresses = {topology.vip, *(member.address for member in topology.members)}
    if host in own_addresses:
        return [host]
    addresses = _group_addresses_by_name(topology).get(host.lower().removesuffix("."), [])
    return [address for address in dict.fromkeys(addresses) if address in own_addresses]


@derived_once
def _group_addresses_by_name(topology: Topology) -> Mapping[str, list[str]]:
    addresses: dict[str, list[str]] = {}
    for name, address in list_names(topology):
        addresses.setdefault(name.lower(), []).append(address)
    return addresses


def list_names(topology: Topology) -> Iterator[tuple[str, str]]:
    """Yield each name that the stack's files resolve, with its address."""
    for member in topology.members:
        for name in (member.service, member.hostname, member.hostname.partition(".")[0]):
            yield name, member.address
        yield from member.hosts
    for host in topology.hosts:
        for name in (host.name, *host.aliases):
            yield name, host.address
        for line in host.hosts_file.splitlines():
            words = line.partition("#")[0].split()
            for name in words[1:]:
                yield name, words[0]
