"""The components of a run's stack: its files, its containers and the objects that control them."""

from __future__ import annotations

import functools
import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.adapters import own_container
from pytest_rmqha.adapters.compose import ComposeProject, hash_services, image_variables, read_config
from pytest_rmqha.adapters.engine import Engine
from pytest_rmqha.adapters.haproxy import STATS_PORT, STATS_URI, StatisticsPage
from pytest_rmqha.adapters.load_client import LoadClient
from pytest_rmqha.adapters.management import Management
from pytest_rmqha.adapters.netfilter import NetworkRedirect, PacketFilter
from pytest_rmqha.adapters.open_files import granted_limits
from pytest_rmqha.adapters.placeholders import Placeholders
from pytest_rmqha.adapters.toxiproxy import Proxies
from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Cluster, Node
from pytest_rmqha.config.keepalived.vrrp import find_other_vips
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.links import Detour, Link, Links
from pytest_rmqha.outside import ClientWire
from pytest_rmqha.stack.accounts import ADMIN, Secrets
from pytest_rmqha.stack.hosts import LinkAddress
from pytest_rmqha.stack.member_logs import MemberLogs
from pytest_rmqha.stack.network import unpublish_ports
from pytest_rmqha.stack.next_version import NextVersion
from pytest_rmqha.stack.override import (
    DISTRIBUTION_PORTS,
    OWN_COOKIE,
    RUNNER_HOST,
    TOXIPROXY_HOST,
    cookie_variable,
    data_volumes,
    flags_at_first_boot,
    host_address,
    link_addresses,
    override,
    pin_distribution_port,
    require_free_addresses,
)
from pytest_rmqha.stack.preflight import owner_labels
from pytest_rmqha.stack.watchers import Watchers
from pytest_rmqha.steady import SteadyState
from pytest_rmqha.timeline import Timeline
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, Services, Topology
from pytest_rmqha.vip import Vip

DIGEST = "rmqha.digest"
FIRST_DETOUR_PORT = 21000


@dataclass
class Parts:
    """The components of one stack. Creating it starts nothing.

    ``worn`` means that a scenario left it unhealthy, so it needs a rebuild. ``took`` has the seconds per bring-up step.
    ``deleted_queues`` are the vhosts and names of the user's queues that the run deleted as surplus.
    """

    run: str
    topology: Topology
    images: Mapping[str, str]
    configuration: Configuration
    compose_file: Path
    reports: Path
    timeline: Timeline
    line: Line
    secrets: Secrets = field(default_factory=Secrets)
    took: dict[str, float] = field(default_factory=dict)
    dump_policy: str = "on-failure"
    variant: str | None = None
    leases: int = 0
    worn: bool = False
    failed_rebuilds: int = 0
    next_version: NextVersion | None = None
    deleted_queues: set[tuple[str, str]] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.engine = Engine(self.run)
        compose = read_config(self.compose_file, image_variables(self.images))
        self.compose_digest = hash_services(compose)
        self._read: dict[str | None, Configuration] = {None: self.configuration}
        self.config_files = self.files_of_members()
        self.imported = self.configuration.imported
        require_free_addresses(self.topology, self._vips_beside())
        self.link_map = link_addresses(self.topology)
        labels = {**owner_labels(self.run), DIGEST: digest(self)}
        self.engine.helper_labels = labels
        self.reports.mkdir(parents=True, exist_ok=True)
        self.override_file = self.reports / "compose.override.json"
        variables = {
            **flags_at_first_boot(self.line),
            **pin_distribution_port(self.topology, self.configuration.members),
            **cookie_variable(self.topology),
        }
        data = data_volumes(self.topology, compose) if self.next_version is not None else {}
        self._override = functools.partial(
            override,
            self.topology,
            self.images,
            labels,
            self.link_map,
            compose,
            variables,
            self.configuration.node_names,
            data,
            self._vips_beside(),
        )
        self.override_file.write_text(self._override())
        files = [self.compose_file, self.override_file]
        if unpublished := unpublish_ports(self.topology, compose):
            files.append(self.reports / "compose.ports.yaml")
            files[-1].write_text(unpublished)
        known = {**image_variables(self.images), OWN_COOKIE: self.secrets.cookie}
        self.project = ComposeProject(f"rmqha-{self.run}", files, known)
        self._make_handles()

    @property
    def folders(self) -> tuple[Path, ...]:
        return self.configuration.folders

    @property
    def services(self) -> Services:
        return self.configuration.services

    def files_of_members(self) -> Mapping[str, list[ConfigFile]]:
        """Return each service's configuration files, with the current variant applied."""
        if self.variant not in self._read:
            self._read[self.variant] = self.configuration.with_folder(shipped.variant_folder(str(self.variant)))
        return self._read[self.variant].members

    def _make_handles(self) -> None:
        hosts = Placeholders(self.engine, self.images["balancer"], witness="rmqha-client")
        self.nodes = tuple(self._make_node(spec, hosts) for spec in self.topology.brokers)
        self.cluster = Cluster(self.nodes, self.timeline)
        self.balancers = tuple(self._make_balancer(spec, hosts) for spec in self.topology.balancers)
        self.vip = Vip(self.topology.vip, self.balancers) if self.topology.vip else None
        self.other_vips = tuple(Vip(address, self.balancers) for address in self._vips_beside())
        self.proxies = proxies = Proxies(host_address(self.topology, TOXIPROXY_HOST)) if self.link_map else None
        self.links = None if proxies is None else Links(tuple(self._make_link(one, proxies) for one in self.link_map))
        self.steady = SteadyState(
            self.cluster,
            self.balancers,
            self.vip,
            self.links,
            self.other_vips,
            queue_count=self.configuration.queue_count,
        )
        self._detour_numbers: dict[str, int] = {}
        self.load_client = LoadClient(self.engine, self.timeline)
        self.watchers = Watchers(self.timeline, self.balancers, self.vip, other_vips=self.other_vips)
        self.logs = MemberLogs(self.topology, self.engine, self.timeline)

    def _make_node(self, spec: BrokerSpec, hosts: Placeholders) -> Node:
        name, services = self.configuration.node_names[spec.service], self.services
        api = Management(spec.address, ADMIN, self.secrets.admin, way=services.management, amqp=services.amqp)
        return Node(spec.service, spec.hostname, spec.address, api, self.engine, hosts, name, services)

    def _make_balancer(self, spec: BalancerSpec, hosts: Placeholders) -> Balancer:
        page = StatisticsPage(spec.address, "stats", self.secrets.statistics, STATS_PORT, STATS_URI)
        packet_filter, elsewhere = self.filter_on(spec.service), self.configuration.servers_elsewhere(spec.service)
        return Balancer(spec.service, spec.hostname, spec.address, self.engine, page, packet_filter, elsewhere, hosts)

    def _make_link(self, link: LinkAddress, proxies: Proxies) -> Link:
        names = tuple(link.proxy(port) for port in DISTRIBUTION_PORTS)
        return Link(self.cluster.node(link.source), self.cluster.node(link.target), names, proxies)

    def _vips_beside(self) -> tuple[str, ...]:
        balancers = {b.service: self.configuration.members[b.service] for b in self.topology.balancers}
        return find_other_vips(
            self.topology.vip or "", balancers, {b.service: b.hostname for b in self.topology.balancers}
        )

    @property
    def wire(self) -> ClientWire | None:
        return self.load_client.wire

    @property
    def front(self) -> str:
        """Return where clients connect: the VIP, the first broker if there is none, or all brokers if it lacks AMQP."""
        if self.topology.vip is None:
            return self.topology.brokers[0].address
        if self.services.amqp_at_vip is not None:
            return self.topology.vip
        return ",".join(broker.address for broker in self.topology.brokers)

    @property
    def load_password(self) -> str:
        return self.secrets.load

    def api_at(self, address: str) -> Management:
        """Return a management API client for a broker's address or for the VIP."""
        services = self.services
        if address == self.topology.vip:
            endpoint, amqp = services.management_at_vip or services.management, services.front
        else:
            endpoint, amqp = services.management, services.amqp
        return Management(address, ADMIN, self.secrets.admin, way=endpoint, amqp=amqp)

    def entry_api(self) -> Management:
        """Return a management API client for the entry point's first address, which a broker may share."""
        address, services = self.topology.entry_addresses[0], self.services
        endpoint = services.management_at_vip or services.management
        return Management(address, ADMIN, self.secrets.admin, way=endpoint, amqp=services.front)

    def filter_on(self, service: str) -> PacketFilter:
        return PacketFilter(self.engine, service, self.images["balancer"])

    def detour(self, source: str, target: str) -> Detour:
        """Return the detour from service ``source`` to ``target`` (``address:port``). A pair keeps its proxy port."""
        if self.proxies is None:
            raise HarnessError("this topology has no link proxies; mark the scenario with rmq_requires('links')")
        name = f"{source}>{target}"
        port = FIRST_DETOUR_PORT + self._detour_numbers.setdefault(name, len(self._detour_numbers))
        via = f"{host_address(self.topology, TOXIPROXY_HOST)}:{port}"
        redirect = NetworkRedirect(self.engine, source, self.images["balancer"], target, via)
        return Detour(source, target, via, (name,), self.proxies, redirect)

    def limit_open_files(self) -> None:
        """Add the limits to the override. Finding them starts a container, so it waits until the input has been checked."""
        limits = granted_limits(self.engine.client, self.images["client"], self.engine.helper_labels)
        self.override_file.write_text(self._override(open_files=limits))

    def join_network(self) -> None:
        """Join the run's network if this process is in a runner container."""
        own_container.join(self.engine, host_address(self.topology, RUNNER_HOST))

    def connect(self) -> None:
        """Attach the load client, create its user, and start watching the balancers and the VIP."""
        self.load_client.attach()
        self.nodes[0].api.put_user("rmqha-load", self.secrets.load)
        self.watchers.start()

    def disconnect(self) -> None:
        """Stop the watchers and the load client and leave the run's network. The stack keeps running."""
        self.watchers.stop()
        self.load_client.end()
        own_container.leave(self.engine)


def digest(stack: Parts) -> str:
    """Return a SHA-256 that identifies the stack by its Compose file, image IDs and configuration files."""
    inputs: list[object] = [stack.topology, stack.compose_digest]
    inputs += [(role, stack.engine.image_id(tag)) for role, tag in sorted(stack.images.items())]
    inputs += [] if stack.line.store_is_by_default else [("store", stack.line.store)]
    inputs += [(stack.imported.name, stack.imported.sha256)] if stack.imported is not None else []
    inputs += [(m, f.target, f.mode, f.sha256) for m, files in sorted(stack.config_files.items()) for f in files]
    return hashlib.sha256(repr(inputs).encode()).hexdigest()
