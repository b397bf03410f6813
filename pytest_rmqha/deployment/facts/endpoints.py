"""Derives from the HAProxy and broker files which services clients reach through the VIP or proxy, and how."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from statistics import mode
from typing import NamedTuple

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.binds import (
    DEFAULT_MANAGEMENT_PORTS,
    FAMILY,
    WILDCARD_HOSTS,
    Bind,
    find_unchecked_links,
    read_binds,
)
from pytest_rmqha.formats.haproxy.parser import (
    DEFAULT_AMQP_PORTS,
    BackendServer,
    Section,
    find_amqp_sections,
    find_unused_backends,
    read_balancer_sections,
)
from pytest_rmqha.formats.rabbitmq.listeners import (
    LOOPBACK,
    PLUGIN_PORTS,
    Listeners,
    amqp_ports,
    plugin_ports,
    read_listeners,
    reject_loopback_only,
)
from pytest_rmqha.formats.rabbitmq.plugin_listeners import list_messaging_ports
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import AMQP, MANAGEMENT, ServiceEndpoint, Services

MAX_SHOWN = 4
Files = Mapping[str, Sequence[ConfigFile]]
"""The files of each member, by its service name."""


def find_services(
    brokers: Files,
    balancers: Files,
    vip: str | None,
    environments: Mapping[str, Mapping[str, str]] | None = None,
    other_vips: Collection[str] = (),
    entry_port: int | None = None,
    greeted_binds: Collection[str] = (),
) -> Services:
    """Return the endpoints of the brokers and the entry point. Raise UserInputError if test clients cannot use them.

    ``environments`` holds each member's variables. ``other_vips`` are further VIPs, which the test clients do not use.
    ``balancers`` holds only those that run HAProxy. Any other proxy is *opaque*: its configuration is not read, and it
    is taken to pass AMQP through at ``entry_port``. With HAProxy, ``entry_port`` chooses among its AMQP ports.
    ``greeted_binds`` has the ``FILE:LINE`` of each bind that is tested with another protocol.
    """
    environments = environments or {}
    listeners = _read_common_listeners(brokers, environments)
    if not balancers:
        entry = _find_opaque_entry(listeners.amqp, entry_port)
        return Services(
            amqp=listeners.amqp[0], management=listeners.management[0], amqp_at_vip=entry, management_at_vip=None
        )

    binds_by_balancer = [list(read_binds(files, environments.get(name, {}))) for name, files in balancers.items()]
    entry_point = _EntryBinds(binds_by_balancer, vip, other_vips)
    amqp_at_vip = entry_point.choose_endpoint(listeners.amqp, DEFAULT_AMQP_PORTS, entry_port)
    management_at_vip = entry_point.choose_endpoint(listeners.management, DEFAULT_MANAGEMENT_PORTS)
    if amqp_at_vip is None:
        entry_point.reject_amqp_on_other_vip(listeners.amqp)
        # It is a mistake if a proxy leads to no broker, or from AMQP's port only to the management API. Without an
        # endpoint, the clients would bypass it and pass.
        amqp_at_vip = AMQP if management_at_vip is None else entry_point.find_misdirected_amqp()

    tested_ports = {endpoint.port for endpoint in (amqp_at_vip, management_at_vip) if endpoint}
    return Services(
        amqp=listeners.amqp[0],
        management=listeners.management[0],
        amqp_at_vip=amqp_at_vip,
        management_at_vip=management_at_vip,
        others=entry_point.describe_untested(listeners.amqp, tested_ports, greeted_binds),
    )


class EntryPort(NamedTuple):
    """A port on which HAProxy forwards AMQP. It is preferred unless another suits the test clients better."""

    port: int
    where: str
    is_preferred: bool


def list_entry_ports(
    brokers: Files,
    balancers: Files,
    vip: str | None,
    environments: Mapping[str, Mapping[str, str]],
    other_vips: Collection[str],
) -> list[EntryPort]:
    """Return the AMQP ports among which ``find_services`` chooses."""
    listeners = _read_common_listeners(brokers, environments)
    binds_by_balancer = [list(read_binds(files, environments.get(name, {}))) for name, files in balancers.items()]
    return _EntryBinds(binds_by_balancer, vip, other_vips).list_amqp_ports(listeners.amqp)


def _read_common_listeners(brokers: Files, environments: Mapping[str, Mapping[str, str]]) -> Listeners:
    """Return the listeners of most brokers. A broker with other listeners is misconfigured, and will be unreachable."""
    reject_loopback_only([(files, environments.get(name, {})) for name, files in brokers.items()])
    per_broker = [read_listeners(files, environments.get(name)) for name, files in brokers.items()]
    return Listeners(
        amqp=mode(listeners.amqp for listeners in per_broker),
        management=mode(listeners.management for listeners in per_broker),
    )


def _find_opaque_entry(amqp: Sequence[ServiceEndpoint], entry_port: int | None) -> ServiceEndpoint | None:
    """Return an opaque proxy's endpoint. It is taken to lead to the listener with its port, or else to the first."""
    if not entry_port:
        return None
    for listener in amqp:
        if listener.port == entry_port:
            return ServiceEndpoint(entry_port, listener.tls)
    return ServiceEndpoint(entry_port, amqp[0].tls)


class _Drawbacks(NamedTuple):
    """The reasons to prefer another endpoint. The worst comes first, so the best endpoint compares as the smallest."""

    expects_proxy_header: bool
    requires_certificate: bool
    is_unreachable: bool
    uses_tls: bool
    has_unusual_port: bool


class _EntryBinds:
    """The binds of all balancers, as seen by the test clients, which use only ``vip``."""

    def __init__(self, by_balancer: Sequence[Sequence[Bind]], vip: str | None, other_vips: Collection[str]) -> None:
        self.by_balancer = by_balancer
        self.vip = vip
        self.other_vips = other_vips
        self.all_binds = list(itertools.chain.from_iterable(by_balancer))
        self.on_other_vips = [bind for bind in self.all_binds if bind.host in other_vips]

    def choose_endpoint(
        self, listeners: Sequence[ServiceEndpoint], default_ports: Sequence[int], stated_port: int | None = None
    ) -> ServiceEndpoint | None:
        """Return the best endpoint that leads to the ``listeners``, preferring one that all balancers have.

        If a bind cannot be parsed, the default port is assumed.
        """
        candidates_by_balancer = list(self._select_candidates(listeners, default_ports))
        routes_by_balancer = [_find_routes(binds, listeners, default_ports) for binds in candidates_by_balancer]
        choices = _merge_routes(routes_by_balancer)
        if choices:
            stated = [choice for choice in choices if choice.port == stated_port]
            return min(
                stated or choices, key=lambda choice: self._list_drawbacks(choice, choices[choice], default_ports)
            )

        candidates = itertools.chain.from_iterable(candidates_by_balancer)
        has_unparsed_bind = any(bind.port is None for bind in candidates)
        if has_unparsed_bind:
            return ServiceEndpoint(default_ports[0], prefix=listeners[0].prefix)
        return None

    def list_amqp_ports(self, amqp: Sequence[ServiceEndpoint]) -> list[EntryPort]:
        """Return the ports that lead to these listeners. A port's number is no evidence that clients use it."""
        candidates_by_balancer = self._select_candidates(amqp, DEFAULT_AMQP_PORTS)
        choices = _merge_routes([_find_routes(binds, amqp, DEFAULT_AMQP_PORTS) for binds in candidates_by_balancer])
        drawbacks = {choice: self._list_drawbacks(choice, bind, default_ports=()) for choice, bind in choices.items()}
        fewest_drawbacks = min(drawbacks.values(), default=None)
        ports = []
        for choice, bind in choices.items():
            is_preferred = drawbacks[choice] == fewest_drawbacks
            ports.append(EntryPort(choice.port, bind.file.where(bind.line), is_preferred))
        return ports

    def _select_candidates(
        self, listeners: Sequence[ServiceEndpoint], default_ports: Sequence[int]
    ) -> Iterator[list[Bind]]:
        """Yield, for each balancer, the binds that may be meant for the test clients.

        Binds on other VIPs are not. If another VIP offers the service, neither are those on loopback. Any other
        address that misses the VIP is kept: it is a mistake for the scenarios to find.
        """
        is_on_other_vip = any(bind.find_route(listeners, default_ports) for bind in self.on_other_vips)
        for binds in self.by_balancer:
            candidates = [bind for bind in binds if bind.host not in self.other_vips]
            if is_on_other_vip:
                candidates = [bind for bind in candidates if not bind.host.startswith(LOOPBACK)]
            yield candidates

    def _list_drawbacks(self, endpoint: ServiceEndpoint, bind: Bind, default_ports: Sequence[int]) -> _Drawbacks:
        return _Drawbacks(
            expects_proxy_header=bind.expects_proxy,
            requires_certificate=bind.requires_certificate,
            is_unreachable=not self._is_reachable(bind),
            uses_tls=endpoint.tls,
            has_unusual_port=endpoint.port not in default_ports,
        )

    def _is_reachable(self, bind: Bind) -> bool:
        if self.vip:
            return bind.host in (*WILDCARD_HOSTS, self.vip)
        return not bind.host.startswith(LOOPBACK)

    def find_misdirected_amqp(self) -> ServiceEndpoint | None:
        """Return a default port of AMQP that the entry point binds, given that none leads to AMQP."""
        for bind in self.all_binds:
            if bind.port in DEFAULT_AMQP_PORTS and self._is_reachable(bind):
                return ServiceEndpoint(bind.port, bind.terminates_tls)
        return None

    def reject_amqp_on_other_vip(self, amqp: Sequence[ServiceEndpoint]) -> None:
        for bind in self.on_other_vips:
            if bind.find_route(amqp, DEFAULT_AMQP_PORTS):
                got = f"{bind.host}:{bind.port}, which is on a different VIP"
                expected = f"AMQP on {self.vip}, the VIP that the test clients use"
                remedy = f"write 'vip: {bind.host}' in rmqha.yaml; in a topology, set each balancer's label rmqha.vip"
                raise UserInputError(f"AMQP in {bind.file.where(bind.line)}", got, expected, remedy)

    def describe_untested(
        self, amqp: Sequence[ServiceEndpoint], tested_ports: Collection[int], greeted_binds: Collection[str]
    ) -> tuple[str, ...]:
        """Describe the open binds that no scenario connects to."""
        descriptions = []
        for bind in self.all_binds:
            is_on_other_vip = bind.host in self.other_vips
            is_tested = bind.port in tested_ports and not is_on_other_vip
            if not bind.is_open or is_tested or bind.file.where(bind.line) in greeted_binds:
                continue
            is_entry_address = not self.vip or bind.host in (*WILDCARD_HOSTS, self.vip, *self.other_vips)
            if is_entry_address and bind.find_route(amqp, DEFAULT_AMQP_PORTS):
                continue  # a scenario of its own (G16) tests every AMQP port on these addresses
            descriptions.append(bind.describe(with_host=is_on_other_vip))
        return tuple(dict.fromkeys(descriptions))


def _find_routes(
    binds: Sequence[Bind], listeners: Sequence[ServiceEndpoint], default_ports: Sequence[int]
) -> dict[ServiceEndpoint, Bind]:
    """Return the endpoints of one balancer that lead to the ``listeners``, each with its bind."""
    routes = {}
    for bind in binds:
        if endpoint := bind.find_route(listeners, default_ports):
            routes[endpoint] = bind
    return routes


def _merge_routes(routes_by_balancer: Sequence[Mapping[ServiceEndpoint, Bind]]) -> dict[ServiceEndpoint, Bind]:
    """Return the endpoints that all balancers offer, or else those that any offers, with the first balancer's bind."""
    offered: dict[ServiceEndpoint, Bind] = {}
    for routes in routes_by_balancer:
        for endpoint, bind in routes.items():
            offered.setdefault(endpoint, bind)

    common = {}
    for endpoint, bind in offered.items():
        if all(endpoint in routes for routes in routes_by_balancer):
            common[endpoint] = bind
    return common or offered


def format_header_lines(services: Services, entry: str = "the VIP") -> list[str]:
    """Return header lines for non-default and untested endpoints. ``entry`` names the entry point."""
    unusual = []
    if services.amqp_at_vip not in (None, AMQP):
        unusual.append(f"AMQP on {services.amqp_at_vip}")
    if services.management_at_vip not in (None, MANAGEMENT):
        unusual.append(f"the management API on {services.management_at_vip}")

    lines = []
    if unusual:
        lines.append(f"at {entry}: {', '.join(unusual)}")
    if services.amqp_at_vip is None:
        lines.append(f"AMQP is not behind {entry}: the test clients try each broker in turn")
    if services.others:
        lines.append(f"behind {entry} but not tested: {format_list(services.others, MAX_SHOWN)}")
    return lines


def find_unrelated_servers(
    files: Sequence[ConfigFile],
    environment: Mapping[str, str],
    hosts: Collection[str],
    ports: Collection[int],
    of_plugins: Collection[int] = PLUGIN_PORTS,
) -> frozenset[str]:
    """Return "backend/server" for servers that need not be up during a run.

    These are servers of unused backends, servers of other services such as a database, and unchecked links of a proxy
    chain. Another service's address in a backend of brokers is a mistake and is not returned, unless it is a backup.

    ``hosts`` holds the brokers' names and addresses, ``ports`` their AMQP and management ports, and ``of_plugins``
    the ports of their other plugins.
    """
    sections = read_balancer_sections(files, environment)
    broker_ports = {*ports, *DEFAULT_AMQP_PORTS, *DEFAULT_MANAGEMENT_PORTS}
    rabbitmq_sections = set(find_amqp_sections(sections, broker_ports))
    unused = set(find_unused_backends(sections))

    brokers = _KnownBrokers(hosts, broker_ports, plugin_ports=of_plugins)

    names = set(find_unchecked_links(sections))
    for section in sections:
        if section in unused:
            unrelated = section.servers
        else:
            unrelated = _find_foreign_servers(section, brokers, serves_rabbitmq=section in rabbitmq_sections)
        for server in unrelated:
            names.update(section.qualify_names(server))
    return frozenset(names)


def find_servers_on(files: Sequence[ConfigFile], environment: Mapping[str, str], hosts: Collection[str]) -> set[str]:
    """Return "backend/server" for the servers whose address has one of these host names."""
    names: set[str] = set()
    for section in read_balancer_sections(files, environment):
        for server in section.servers:
            host, _, _ = FAMILY.sub("", server.address).partition(":")
            if host in hosts:
                names.update(section.qualify_names(server))
    return names


def find_unchecked_management_servers(
    files: Sequence[ConfigFile], environment: Mapping[str, str], ports: Collection[int]
) -> frozenset[str]:
    """Return "backend/server" for management servers without a health check. No AMQP client depends on them."""
    port_suffixes = tuple(f":{port}" for port in (*ports, *DEFAULT_MANAGEMENT_PORTS))
    names: set[str] = set()
    for section in read_balancer_sections(files, environment):
        for server in section.servers:
            if server.address.endswith(port_suffixes) and not server.is_checked:
                names.update(section.qualify_names(server))
    return frozenset(names)


def find_metrics_servers(files: Sequence[ConfigFile], environment: Mapping[str, str], brokers: Files) -> frozenset[str]:
    """Return "backend/server" for the backends that lead only to the brokers' metrics, which no promise reads."""
    broker_files = brokers.values()
    ports = plugin_ports(broker_files) - list_messaging_ports(broker_files)
    port_suffixes = tuple(f":{port}" for port in ports)
    sections = read_balancer_sections(files, environment)
    amqp_sections = set(find_amqp_sections(sections, amqp_ports(broker_files)))
    names: set[str] = set()
    for section in sections:
        if section not in amqp_sections and all(server.address.endswith(port_suffixes) for server in section.servers):
            for server in section.servers:
                names.update(section.qualify_names(server))
    return frozenset(names)


class _ServerOwner(Enum):
    BROKER = auto()
    OTHER_SERVICE = auto()
    UNKNOWN = auto()


@dataclass(frozen=True)
class _KnownBrokers:
    """The hosts and ports by which a server in haproxy.cfg is recognised as a broker."""

    hosts: Collection[str]
    ports: Collection[int]
    """The AMQP and management ports, which indicate a broker on any host."""
    plugin_ports: Collection[int]
    """Further ports, which count only on a broker's host."""

    def identify(self, address: str, *, serves_rabbitmq: bool) -> _ServerOwner:
        """Return whose address this is. If its backend serves RabbitMQ, any port on a broker's host is the broker's."""
        host, _, port = FAMILY.sub("", address).rpartition(":")
        is_broker_host = host in self.hosts or host.partition(".")[0] in self.hosts
        if not port.isdecimal():
            return _ServerOwner.BROKER if is_broker_host else _ServerOwner.UNKNOWN
        if int(port) in self.ports:
            return _ServerOwner.BROKER
        if is_broker_host and (serves_rabbitmq or int(port) in self.plugin_ports):
            return _ServerOwner.BROKER
        if "$" in host:  # an unexpanded variable
            return _ServerOwner.UNKNOWN
        return _ServerOwner.OTHER_SERVICE


def _find_foreign_servers(section: Section, brokers: _KnownBrokers, *, serves_rabbitmq: bool) -> list[BackendServer]:
    """Return the servers of other services. In a backend of brokers, only backups are returned."""
    has_brokers = False
    foreign = []
    for server in section.servers:
        owner = brokers.identify(server.address, serves_rabbitmq=serves_rabbitmq)
        if owner is _ServerOwner.BROKER:
            has_brokers = True
        elif owner is _ServerOwner.OTHER_SERVICE:
            foreign.append(server)
    if has_brokers:
        return [server for server in foreign if server.is_backup]
    return foreign
