"""Live handles of brokers, balancers, links and detours, each wired to its adapters."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from pytest_rmqha.adapters.engine import Engine
from pytest_rmqha.adapters.haproxy import OWN_PORT, OWN_URI, StatisticsPage
from pytest_rmqha.adapters.management import Management
from pytest_rmqha.adapters.netfilter import NetworkRedirect, PacketFilter
from pytest_rmqha.adapters.placeholders import StandIns
from pytest_rmqha.adapters.toxiproxy import Proxies
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.links import Detour, Link, Links
from pytest_rmqha.outside import Hosts
from pytest_rmqha.stack.accounts import ADMIN, Secrets
from pytest_rmqha.stack.hosts import LinkAddress
from pytest_rmqha.stack.override import (
    DISTRIBUTION_PORTS,
    TOXIPROXY_HOST,
    host_of,
)
from pytest_rmqha.topology import Topology

FIRST = 21000


def nodes_of(files: Configuration, engine: Engine, secrets: Secrets, image: str) -> tuple[Node, ...]:
    """The brokers, in the order of the compose file; ``image`` is what their hosts are made of when they stand alone."""
    hosts, services = StandIns(engine, image, witness="rmqha-client"), files.services
    return tuple(
        Node(
            b.service,
            b.hostname,
            b.address,
            Management(b.address, ADMIN, secrets.admin, way=services.management, amqp=services.amqp),
            engine,
            hosts,
            files.node_names[b.service],
            services,
        )
        for b in files.topology.brokers
    )


def balancers_of(
    files: Configuration,
    engine: Engine,
    secrets: Secrets,
    filter_on: Callable[[str], PacketFilter],
    hosts: Hosts | None,
) -> tuple[Balancer, ...]:
    """The balancers, in the order of the compose file; each is asked through the statistics page that is ours."""
    return tuple(
        Balancer(
            b.service,
            b.hostname,
            b.address,
            engine,
            StatisticsPage(b.address, "stats", secrets.statistics, OWN_PORT, OWN_URI),
            filter_on(b.service),
            files.servers_elsewhere(b.service),
            hosts,
        )
        for b in files.topology.balancers
    )


def proxies_of(topology: Topology, addresses: Sequence[LinkAddress]) -> Proxies | None:
    """The server of the link proxies; None without links."""
    return Proxies(host_of(topology, TOXIPROXY_HOST)) if addresses else None


def links_of(addresses: Sequence[LinkAddress], cluster: Cluster, proxies: Proxies) -> Links:
    """Each direction of each pair of brokers, with the proxies that it leads through."""
    links = (
        Link(
            cluster.node(one.source),
            cluster.node(one.target),
            tuple(one.proxy(port) for port in DISTRIBUTION_PORTS),
            proxies,
        )
        for one in addresses
    )
    return Links(tuple(links))


@dataclass
class Detours:
    """``proxies``: None where the topology has no links, and then there is no detour either."""

    topology: Topology
    images: Mapping[str, str]
    engine: Engine
    proxies: Proxies | None
    _numbers: dict[str, int] = field(default_factory=dict)

    def between(self, source: str, target: str) -> Detour:
        """The same port again for a pair that had one. ``source``: a service, ``target``: ``address:port``."""
        if self.proxies is None:
            raise HarnessError("this topology has no link proxies; mark the scenario with rmq_requires('links')")
        name = f"{source}>{target}"
        port = FIRST + self._numbers.setdefault(name, len(self._numbers))
        via = f"{host_of(self.topology, TOXIPROXY_HOST)}:{port}"
        redirect = NetworkRedirect(self.engine, source, self.images["balancer"], target, via)
        return Detour(source, target, via, (name,), self.proxies, redirect)
