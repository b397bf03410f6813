"""Provides what a rule can consult: the member's parsed files, and those of the stack."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.deployment.facts.endpoints import find_unrelated_servers
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.deployment.origin import Files, find_imported_definitions
from pytest_rmqha.formats.config_file import (
    ConfigFile,
    MemberFiles,
    SourceLine,
    find_haproxy_config,
    get_member,
)
from pytest_rmqha.formats.haproxy.amqp_listeners import AmqpListener, list_amqp_listeners
from pytest_rmqha.formats.haproxy.binds import WILDCARD_HOSTS, binds_port, find_listener, is_open, read_binds
from pytest_rmqha.formats.haproxy.checks.connections import CheckConnection, list_check_connections
from pytest_rmqha.formats.haproxy.conditions import ClientTraits
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import (
    PROXIES,
    BackendServer,
    Directive,
    Lines,
    Section,
    collect_backends,
    find_amqp_sections,
    index_sections,
    join_words,
    read_sections,
    split_words,
)
from pytest_rmqha.formats.keepalived.parser import LoadedFiles, Statement, parse_statements, read
from pytest_rmqha.formats.keepalived.vrrp import Vrrp, VrrpInstance, normalise_address
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.rules.engine.stack_context import StackContext

_NUMBER = re.compile(r"\d+(\.\d*)?")
"""Matches ``2`` and ``0.5``."""


class Partner(NamedTuple):
    """The counterpart of a VRRP instance on another balancer, and the address and name of that balancer."""

    instance: VrrpInstance
    address: str
    name: str


class DetectionTime(NamedTuple):
    """The lines of a keepalived check, and the seconds that it can take to detect a failure."""

    lines: frozenset[str]
    seconds: float


@dataclass(frozen=True)
class Context:
    """Facts about the broker or balancer whose files a rule searches, each computed once."""

    stack: StackContext
    files: Files

    @cached_property
    def member(self) -> MemberFiles:
        """The files together with the member's host name, address and environment."""
        return get_member(self.files)

    @cached_property
    def settings(self) -> BrokerSettings:
        return read_settings(self.files)

    @cached_property
    def definition_files(self) -> list[ConfigFile]:
        """The member's definitions that reach the cluster, at boot or once it has formed."""
        topologies = [file for file in self.files if file.name == TOPOLOGY_FILE]
        return [*find_imported_definitions(self.files), *topologies]

    @cached_property
    def haproxy(self) -> ConfigFile | None:
        return find_haproxy_config(self.files)

    @cached_property
    def sections(self) -> list[Section]:
        return read_sections(self.haproxy, self.member.environment) if self.haproxy else []

    @cached_property
    def client_sections(self) -> list[Section]:
        """The HAProxy sections that the test clients pass through. They connect by address, to one port of the VIP."""
        frontends = [section for section in self.sections if section.kind in PROXIES and is_open(section)]
        client_frontends = [frontend for frontend in frontends if binds_port(frontend, self.stack.vip_amqp_port)]
        if not client_frontends:
            return self.sections
        other_frontends = [frontend for frontend in frontends if not binds_port(frontend, self.stack.vip_amqp_port)]
        return _drop_other_routes(self.sections, client_frontends, other_frontends)

    @property
    def is_tested(self) -> bool:
        """False for a listener that the test clients do not use."""
        return True

    @cached_property
    def listeners(self) -> list[Context]:
        """A context for each AMQP listener of HAProxy, the tested ones first. A lone listener needs only this one."""
        if self.haproxy is None:
            return [self]
        port = self.stack.vip_amqp_port
        entry = find_listener(self._tested_address, port, self.sections) if port else None
        client = ClientTraits(self.member.address, port=port)
        listeners = list_amqp_listeners(self.sections, self.stack.amqp_ports, entry.section if entry else None, client)

        contexts: list[Context] = []
        if not any(listener.is_tested for listener in listeners):  # for example, its servers have a wrong port
            contexts.append(self)
        for listener in listeners:
            contexts.append(ListenerContext(stack=self.stack, files=self.files, balancer=self, listener=listener))
        return contexts if len(contexts) > 1 else [self]

    @property
    def _tested_address(self) -> str:
        if self.stack.facts and self.stack.facts.vip:
            return self.stack.facts.vip
        for instance in self.instances:
            if instance.vips:
                return min(instance.vips)
        return self.member.address

    @cached_property
    def listeners_by_line(self) -> Mapping[int, Context]:
        """The first of ``listeners`` in which a line of haproxy.cfg takes effect."""
        by_line: dict[int, Context] = {}
        for listener in self.listeners:
            for number, _ in listener.haproxy_amqp_lines:
                by_line.setdefault(number, listener)
        return by_line

    @cached_property
    def all_amqp_sections(self) -> list[Section]:
        return find_amqp_sections(self.sections, self.stack.amqp_ports)

    @cached_property
    def _amqp_sections(self) -> list[Section]:
        """The sections that serve AMQP to the test clients, or else to any client."""
        for_test_clients = self._amqp_section_set.intersection(self.client_sections)
        return sorted(for_test_clients, key=lambda section: section.lines[0].number) or self.all_amqp_sections

    @cached_property
    def _amqp_section_set(self) -> frozenset[Section]:
        return frozenset(self.all_amqp_sections)

    @cached_property
    def haproxy_lines(self) -> Lines:
        """All of HAProxy's lines, normalised: variables are expanded, and comments and needless quotes removed."""
        return _normalise(select_effective_lines(serving=(), sections=self.sections))

    @cached_property
    def haproxy_amqp_lines(self) -> Lines:
        """The normalised lines with which HAProxy serves AMQP to the test clients."""
        return _normalise(select_effective_lines(self._amqp_sections, self.sections))

    @cached_property
    def expects_a_reply(self) -> bool:
        """Whether HAProxy's health check inspects the broker's reply."""
        keywords = ("tcp-check expect", "http-check expect", "option httpchk", "type httpchk")
        return any(line.startswith(keywords) for _, line in self.haproxy_amqp_lines)

    @cached_property
    def amqp_servers(self) -> list[BackendServer]:
        """HAProxy's AMQP servers, or all its servers if those cannot be determined."""
        servers = []
        for section in self._amqp_sections or self.sections:
            servers += section.servers
        return servers

    @cached_property
    def unrelated_servers(self) -> frozenset[str]:
        """The ``backend/server`` names of HAProxy's servers for services other than RabbitMQ."""
        stack = self.stack
        ports = {*stack.amqp_ports, *stack.management_ports}
        return find_unrelated_servers(
            self.files, self.member.environment, stack.broker_hosts, ports, stack.non_amqp_ports
        )

    @cached_property
    def broker_checks(self) -> list[CheckConnection]:
        """The connections that the health checks of HAProxy's AMQP servers make to a broker, or that they track."""
        backends = [section for section in self.all_amqp_sections if not section.is_disabled]
        servers = [server for backend in backends for server in backend.servers]
        tracked_names = {server.value_of("track").rpartition("/")[0] for server in servers}
        backends += [section for section in self.sections if section.is_backend and section.name in tracked_names]

        connections = []
        for backend in dict.fromkeys(backends):
            for connection in list_check_connections(backend, self.sections):
                if self._reaches_broker(connection, backend):
                    connections.append(connection)
        return connections

    def _reaches_broker(self, connection: CheckConnection, backend: Section) -> bool:
        if connection.host in self.stack.broker_hosts:
            return True
        is_own_host = connection.server.address.startswith(f"{connection.host}:")
        is_unrelated = self.unrelated_servers.issuperset(backend.qualify_names(connection.server))
        return is_own_host and not is_unrelated and not connection.host.startswith(LOOPBACK)

    def find_server(self, line: str) -> BackendServer | None:
        """Return the AMQP server that a normalised line declares."""
        return self._amqp_servers_by_words.get(tuple(split_words(line)))

    @cached_property
    def _amqp_servers_by_words(self) -> Mapping[tuple[str, ...], BackendServer]:
        return {tuple(server.words): server for server in reversed(self.amqp_servers)}  # the first one is kept

    @cached_property
    def vip_ports(self) -> frozenset[int | None]:
        """The ports on which HAProxy accepts clients of a VIP."""
        hosts = set(WILDCARD_HOSTS)
        for instance in self.stack.instances:
            hosts.update(instance.vips)
        own_binds = read_binds(self.files, self.member.environment)
        return frozenset(bind.port for bind in own_binds if bind.host.strip("[]") in hosts)

    @cached_property
    def vrrp(self) -> Vrrp | None:
        for balancer in self.stack.balancers:
            if balancer.files is self.files:
                return balancer.vrrp
        return None

    @cached_property
    def instances(self) -> tuple[VrrpInstance, ...]:
        """The member's own VRRP instances."""
        return self.vrrp.instances if self.vrrp else ()

    @cached_property
    def keepalived(self) -> LoadedFiles:
        return read(self.files, self.member.host)

    @cached_property
    def keepalived_lines(self) -> list[SourceLine]:
        """The lines that keepalived reads, except those of untracked checks."""
        unused = self.vrrp.unused if self.vrrp else frozenset()
        return [line for line in self.keepalived.lines if line not in unused]

    @cached_property
    def detection_times(self) -> list[DetectionTime]:
        """The detection time of each keepalived check."""
        return [_compute_detection_time(settings) for settings in _list_check_settings(self.keepalived_lines)]

    def find_partners(self, instance: VrrpInstance) -> list[Partner]:
        """Return the instances of other balancers that share a VIP with it, or its name if it has no VIP."""
        partners = []
        for balancer in self.stack.balancers:
            if balancer.files is self.files:
                continue
            address = normalise_address(get_member(balancer.files).address)
            name = self.stack.get_balancer_name(balancer.files)
            for other in balancer.vrrp.instances:
                if _is_partner(instance, other):
                    partners.append(Partner(other, address, name))
        return partners


@dataclass(frozen=True)
class ListenerContext(Context):
    """A balancer as the clients of one of its AMQP listeners see it. They take the place of the test clients."""

    balancer: Context
    listener: AmqpListener

    @property
    def is_tested(self) -> bool:
        return self.listener.is_tested

    @cached_property
    def sections(self) -> list[Section]:
        return self.balancer.sections  # sections are compared by identity

    @cached_property
    def all_amqp_sections(self) -> list[Section]:
        return self.balancer.all_amqp_sections

    @cached_property
    def _amqp_section_set(self) -> frozenset[Section]:
        return self.balancer._amqp_section_set

    @cached_property
    def unrelated_servers(self) -> frozenset[str]:
        return self.balancer.unrelated_servers

    @cached_property
    def vip_ports(self) -> frozenset[int | None]:
        return self.balancer.vip_ports

    @cached_property
    def broker_checks(self) -> list[CheckConnection]:
        return self.balancer.broker_checks

    @cached_property
    def client_sections(self) -> list[Section]:
        check_names = {server.value_of("healthcheck") for server in self.listener.backend.servers}
        all_checks = index_sections(self.sections).select_kind("healthcheck")
        checks = [section for section in all_checks if section.name in check_names]
        return [*dict.fromkeys(self.listener.proxies), *checks]


def _drop_other_routes(
    sections: list[Section], client_frontends: list[Section], other_frontends: list[Section]
) -> list[Section]:
    """Return the sections without the other frontends and their backends, except those that the test clients reach."""
    used_names = collect_backends(client_frontends)  # a listen section can be both a frontend and a backend
    unused_frontends = {frontend for frontend in other_frontends if frontend.name not in used_names}
    unused_backends = collect_backends(unused_frontends) - used_names - {section.name for section in client_frontends}
    return [section for section in sections if section not in unused_frontends and section.name not in unused_backends]


def _is_partner(instance: VrrpInstance, other: VrrpInstance) -> bool:
    if instance.vips:
        return not instance.vips.isdisjoint(other.vips)
    return instance.name == other.name


def _normalise(directives: Iterable[Directive]) -> Lines:
    return [(number, join_words(words)) for number, words in directives if words]


def _list_check_settings(lines: list[SourceLine]) -> list[Collection[Statement]]:
    """Return the settings of each ``vrrp_script`` block. Of a repeated keyword, the last one counts."""
    settings_by_check: dict[str, dict[str, Statement]] = {}
    for statement in parse_statements(lines):
        has_value = len(statement.words) > 1
        if statement.outer_kind.startswith("vrrp_script") and has_value:
            check = statement.block[0]
            settings = settings_by_check.setdefault(check, {})
            settings[statement.keyword] = statement
    return [settings.values() for settings in settings_by_check.values()]


def _compute_detection_time(settings: Collection[Statement]) -> DetectionTime:
    numbers = {setting.keyword: float(setting.argument) for setting in settings if _NUMBER.fullmatch(setting.argument)}
    # By default keepalived checks once a second, and one failure is enough (vrrp_parser.c).
    interval = numbers.get("interval", 1.0)
    failures_needed = numbers.get("fall", 1.0)
    timeout = numbers.get("timeout", interval)
    seconds = interval * failures_needed + timeout
    return DetectionTime(frozenset(setting.line.text for setting in settings), seconds)
