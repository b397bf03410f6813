"""The declared shape of a stack, as immutable data: its hosts, the members that run on them, and the entry point.

The topology is read from a Compose file or a deployment, and the endpoints from the configuration files.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable
from dataclasses import dataclass, field, fields
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.balancer_system import BalancerSystem

Pairs = tuple[tuple[str, str], ...]
HAPROXY = "haproxy"
NAME_SERVER = "127.0.0.11"
"""Where each host of a copy finds its name server, as in a Docker network. ``client/helpers/resolver`` serves it."""

# How the brokers form a cluster: the values of Topology.joined_by
BY_DISCOVERY = "peer discovery"
BY_SCRIPT = "start script"
BY_OPERATOR = "join_cluster"


def is_reserved(address: str, networks: Iterable[IPv4Network]) -> bool:
    """Return whether the address is the first or the last one of a network, which no host can have."""
    return any(IPv4Address(address) in (network.network_address, network.broadcast_address) for network in networks)


def find_network(address: str, networks: Iterable[IPv4Network]) -> IPv4Network | None:
    """Return the smallest of the networks in which a host can have this address."""
    candidates = [
        network for network in networks if IPv4Address(address) in network and not is_reserved(address, [network])
    ]
    return max(candidates, key=lambda network: network.prefixlen, default=None)


@dataclass(frozen=True)
class HostSpec:
    """A host. Every member with its address runs on it."""

    name: str
    address: str
    interface: str = "eth0"
    aliases: tuple[str, ...] = ()
    """Further names by which other hosts know it."""
    hosts_file: str = ""
    """Its own ``/etc/hosts``, to which the run appends the names that are missing."""
    sysctls: Pairs = ()
    """Its ``net.*`` settings."""
    nameservers: tuple[str, ...] = ()
    """Without any, it resolves only the names of the stack."""
    supplied_names: tuple[str, ...] = field(default=(), repr=False, compare=False)
    """The names that its HAProxy must resolve, and that its own ``/etc/hosts`` does not have."""
    assumed_sysctls: Pairs = field(default=(), repr=False, compare=False)
    """Those of ``sysctls`` that no file states."""


@dataclass(frozen=True)
class BrokerSpec:
    """One broker. ``mounts`` holds read-only (source, target) pairs; ``hosts`` holds extra (name, address) pairs."""

    service: str
    hostname: str
    address: str
    node_type: str = "disc"
    environment: Pairs = field(default=(), repr=False, compare=False)
    mounts: Pairs = field(default=(), compare=False)
    hosts: Pairs = field(default=(), compare=False)
    has_fixed_address: bool = field(default=True, repr=False, compare=False)
    """False if Docker chooses the address of the real container whenever it starts."""


class Account(NamedTuple):
    name: str
    is_group: bool = False


@dataclass(frozen=True)
class ServerFacts:
    """What a folder shows of a server's operating system. The copy supplies the rest, and answers for it."""

    present_accounts: frozenset[Account] = frozenset()
    absent_accounts: frozenset[Account] = frozenset()
    is_complete: bool = False
    """Whether the server was searched for each file that its configuration names, so that it lacks any absent one."""
    merged_interfaces: Pairs = ()
    """Each further interface that keepalived names, and the copy's only one, which takes its place."""
    keepalived_restart: str = field(default="", repr=False)
    """The ``Restart=`` of keepalived's unit. The copy has none."""
    exported_variables: frozenset[str] = field(default=frozenset(), repr=False)
    """The variables that HAProxy's environment files set with ``export``, which systemd ignores."""


@dataclass(frozen=True)
class BalancerSpec:
    """One proxy, with keepalived beside it if the topology has a VIP.

    ``nofile`` is its (soft, hard) limit of open files. Any ``program`` other than HAProxy is an opaque TCP service: its
    files are not parsed and its state is not read.
    """

    service: str
    hostname: str
    address: str
    nofile: tuple[int, int] | None = None
    environment: Pairs = field(default=(), repr=False, compare=False)
    mounts: Pairs = field(default=(), compare=False)
    hosts: Pairs = field(default=(), compare=False)
    program: str = HAPROXY
    publishes_ports: bool = field(default=False, repr=False, compare=False)
    """Whether its Compose service has ``ports``, and so expects clients from outside its container."""
    has_script_account: bool | None = field(default=None, repr=False, compare=False)
    """Whether its host has the user keepalived_script, or None if the files do not say."""
    server: ServerFacts | None = field(default=None, repr=False, compare=False)
    """Set if it runs on a server, and not in a container."""
    haproxy_version: str = field(default="", repr=False, compare=False)
    """The version of the user's own HAProxy, if the files state it."""
    system: BalancerSystem = field(default_factory=BalancerSystem, repr=False, compare=False)
    is_address_stated: bool = field(default=True, repr=False, compare=False)
    """False if the copy has chosen its address, which the real host or container therefore does not have."""

    @property
    def own_name(self) -> str:
        """The name by which the user knows it. On a server that it shares with a broker, the service's is ours."""
        return self.service if self.server is None else self.hostname.partition(".")[0]


@dataclass(frozen=True)
class Topology:
    """The members of a stack, and the network that they share."""

    name: str
    brokers: tuple[BrokerSpec, ...]
    balancers: tuple[BalancerSpec, ...]
    vip: str | None
    subnet: str
    """Holds the VIP, the gateway and the harness's own addresses."""
    gateway: str
    network: str
    """The Compose key of the network."""
    images: tuple[tuple[str, str], ...] = ()
    """The (role, image) pairs of custom images. ``rmqha/…`` stands for the release series' default."""
    declared_hosts: tuple[HostSpec, ...] = field(default=(), compare=False)
    other_subnets: tuple[str, ...] = ()
    """Further subnets on the same link."""
    joined_by: str = BY_DISCOVERY
    entry_port: int | None = None
    """The AMQP port of a proxy other than HAProxy."""
    is_sealed: bool = False
    """Whether the machine has no route to the stack."""
    orchestrator: str = ""
    """What schedules the real members, such as "Kubernetes". A copy runs without it."""
    stated_networks: tuple[IPv4Network, ...] = field(default=(), repr=False, compare=False)
    """The user's networks, with their prefixes. The subnets may be wider, to leave room for the harness."""

    def __repr__(self) -> str:
        members = ", ".join(member.service for member in self.members)
        return f"<Topology {self.name}: {members}>"

    def format_fields(self) -> str:
        """Return the fields as text. Stored runs and kept stacks hold digests of it, so its form must not change."""
        values = [f"{attribute.name}={getattr(self, attribute.name)!r}" for attribute in fields(self) if attribute.repr]
        return f"Topology({', '.join(values)})"

    @property
    def hosts(self) -> tuple[HostSpec, ...]:
        """Return one host per address. A member without a declared host gets a plain one."""
        declared = {host.address: host for host in self.declared_hosts}
        plain = {member.address: HostSpec(member.hostname, member.address) for member in self.members}
        return tuple({**plain, **declared}.values())

    @property
    def entry_addresses(self) -> tuple[str, ...]:
        """Return the addresses of the entry point: the VIP, or else the proxies, or else the brokers."""
        if self.vip:
            return (self.vip,)
        members = self.balancers or self.brokers
        return tuple(member.address for member in members)

    @property
    def standalone_proxies(self) -> tuple[BalancerSpec, ...]:
        """Return the proxies with neither a VIP nor a broker on their host, which may be an application's."""
        if self.vip:
            return ()
        broker_addresses = {broker.address for broker in self.brokers}
        unpublished = [proxy for proxy in self.balancers if not proxy.publishes_ports]
        return tuple(proxy for proxy in unpublished if proxy.address not in broker_addresses)

    @property
    def haproxy_version(self) -> str:
        """Return the version of the user's HAProxy, which all balancers share, or "" if the files state none."""
        return self.balancers[0].haproxy_version if self.balancers else ""

    @property
    def members(self) -> tuple[BrokerSpec | BalancerSpec, ...]:
        return (*self.brokers, *self.balancers)

    @property
    def links(self) -> tuple[tuple[BrokerSpec, BrokerSpec], ...]:
        """Return every ordered (source, target) pair of brokers."""
        pairs = itertools.product(self.brokers, repeat=2)
        return tuple((source, target) for source, target in pairs if source != target)

    @property
    def is_joined_by_hand(self) -> bool:
        """Return whether the harness runs ``join_cluster``, which is also the only way to get lasting RAM nodes."""
        return self.joined_by == BY_OPERATOR or any(broker.node_type == "ram" for broker in self.brokers)

    def member(self, name: str) -> BrokerSpec | BalancerSpec:
        """Return the member with this service name or host name, or raise UserInputError."""
        for member in self.members:
            if name in (member.service, member.hostname):
                return member
        known = ", ".join(member.service for member in self.members)
        remedy = "use a service name or a host name from the Compose file"
        raise UserInputError(f"member of topology {self.name}", name, known, remedy, code="unknown_member")


@dataclass(frozen=True)
class ServiceEndpoint:
    """A service endpoint. ``prefix`` is the management plugin's ``path_prefix``."""

    port: int
    tls: bool = False
    prefix: str = ""

    def url(self, host: str) -> str:
        scheme = "https" if self.tls else "http"
        return f"{scheme}://{host}:{self.port}{self.prefix}"

    def __str__(self) -> str:
        text = str(self.port)
        if self.tls:
            text += " with TLS"
        if self.prefix:
            text += f" under {self.prefix}"
        return text


AMQP = ServiceEndpoint(5672)
MANAGEMENT = ServiceEndpoint(15672)


@dataclass(frozen=True)
class Services:
    """The AMQP and management endpoints on each broker and on the VIP (None if the VIP does not serve one).

    ``others`` describes the VIP's other services, each with its configuration line. The run does not use them.
    """

    amqp: ServiceEndpoint = AMQP
    management: ServiceEndpoint = MANAGEMENT
    amqp_at_vip: ServiceEndpoint | None = AMQP
    management_at_vip: ServiceEndpoint | None = MANAGEMENT
    others: tuple[str, ...] = ()

    @property
    def front(self) -> ServiceEndpoint:
        """Return the endpoint that clients use: the VIP's, or the brokers' if AMQP is not behind the VIP."""
        return self.amqp_at_vip or self.amqp


DEFAULT_SERVICES = Services()
