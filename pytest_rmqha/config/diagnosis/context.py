"""Provides what a rule's predicate can consult besides its line: the member's other files, and those of the stack."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.config.haproxy.binds import WILDCARD_HOSTS, binds_port, is_open, read_binds
from pytest_rmqha.config.haproxy.parser import (
    PROXIES,
    BackendServer,
    Directive,
    Lines,
    Section,
    collect_backends,
    find_amqp_sections,
    find_idle_timeouts,
    join_words,
    read_sections,
    select_effective_lines,
    split_words,
)
from pytest_rmqha.config.keepalived.parser import LoadedFiles, ReadLine, Statement, parse_statements, read
from pytest_rmqha.config.keepalived.vrrp import Vrrp, VrrpInstance, read_vrrp
from pytest_rmqha.config.loading.endpoints import find_services, find_unrelated_servers
from pytest_rmqha.config.loading.origin import Files, find_imported_definitions
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable, resolve_node_name
from pytest_rmqha.config.rabbitmq.broker_settings import BrokerSettings, read_settings
from pytest_rmqha.config.rabbitmq.definitions import Definitions, read_definitions
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.source.config_file import (
    ConfigFile,
    MemberFiles,
    find_haproxy_config,
    get_member,
    join_haproxy_configs,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.objectives import HEARTBEAT

GUEST = "guest"
_NUMBER = re.compile(r"\d+(\.\d*)?")
"""Matches ``2`` and ``0.5``."""


@dataclass(frozen=True)
class StackContext:
    """Facts derived from the files of all members, each computed once."""

    members: Sequence[Files]

    @cached_property
    def _broker_files(self) -> list[MemberFiles]:
        return [get_member(files) for files in self.members if read_settings(files).files]

    @cached_property
    def brokers(self) -> list[BrokerSettings]:
        return [read_settings(files) for files in self._broker_files]

    @cached_property
    def heartbeat(self) -> float:
        """The longest heartbeat of any broker that has heartbeats enabled, in seconds."""
        intervals = []
        for broker in self.brokers:
            value = broker.get_value("heartbeat")
            if value and value.isdecimal() and int(value) > 0:
                intervals.append(float(value))
        return max(intervals, default=HEARTBEAT)

    @cached_property
    def amqp(self) -> tuple[int, ...]:
        """The ports on which the brokers listen for AMQP."""
        return amqp_ports(self.members)

    @cached_property
    def management(self) -> tuple[int, ...]:
        """The ports on which the brokers serve the management API."""
        return management_ports(self.members)

    @cached_property
    def other_ports(self) -> frozenset[int]:
        """The ports on which the brokers serve other protocols."""
        return plugin_ports(self.members).union(self.management)

    @cached_property
    def hosts(self) -> frozenset[str]:
        """The names and addresses of the brokers, as far as they are known."""
        names = {files.host for files in self._broker_files if files.host}
        addresses = {files.address for files in self._broker_files if files.address}
        return frozenset(names | addresses)

    @cached_property
    def idle_limit(self) -> float:
        """The shortest time after which an HAProxy disconnects an idle client, in seconds; infinite if none does."""
        timeouts = []
        for files in self.members:
            for config in join_haproxy_configs(files):
                timeouts += find_idle_timeouts(config, self.amqp, get_member(files).environment)
        return min((timeout.seconds for timeout in timeouts), default=math.inf)

    @cached_property
    def amqp_at_vip(self) -> int | None:
        """The port of the VIP on which the test clients reach AMQP, if any."""
        # find_services takes the members by name. Any distinct names will do.
        members = {str(index): get_member(files) for index, files in enumerate(self.members)}
        brokers = {name: files for name, files in members.items() if read_settings(files).files}
        if not brokers:
            brokers = {"": MemberFiles()}  # a broker with the default settings
        balancers = {name: files for name, files in members.items() if join_haproxy_configs(files)}
        environments = {name: files.environment for name, files in members.items()}
        vip = self._find_bound_vip(balancers.values())
        try:
            endpoint = find_services(brokers, balancers, vip, environments).amqp_at_vip
        except UserInputError:
            return None
        return endpoint.port if endpoint else None

    def _find_bound_vip(self, balancers: Iterable[MemberFiles]) -> str | None:
        """Return the first VIP that an HAProxy binds by its address."""
        bound_hosts: set[str] = set()
        for files in balancers:
            bound_hosts.update(bind.host for bind in read_binds(files, files.environment))
        for instance, _ in self.instances:
            if bound_vips := instance.vips & bound_hosts:
                return min(bound_vips)
        return None

    def _list_amqp_lines(self, files: Files) -> list[list[str]]:
        """Return the words of each line with which a member's HAProxy serves AMQP."""
        directives = []
        for config in join_haproxy_configs(files):
            sections = read_sections(config, get_member(files).environment)
            directives += select_effective_lines(find_amqp_sections(sections, self.amqp), sections)
        return [directive.words for directive in directives if directive.words]

    @cached_property
    def expects_proxy(self) -> bool:
        """Whether every broker expects the PROXY protocol."""
        return bool(self.brokers) and all(broker.get_value("proxy_protocol") == "true" for broker in self.brokers)

    @cached_property
    def sends_proxy(self) -> bool:
        """Whether every balancer sends the PROXY protocol to every broker."""
        has_servers = False
        for files in self.members:
            lines = self._list_amqp_lines(files)
            if not _all_servers_send_proxy(lines):
                return False
            if _select_lines(lines, "server"):
                has_servers = True
        return has_servers

    @cached_property
    def balancers(self) -> list[tuple[Vrrp, Files]]:
        """Each balancer's VRRP configuration, with its files."""
        balancers = []
        for files in self.members:
            if vrrp := read_vrrp(files, get_member(files).host):
                balancers.append((vrrp, files))
        return balancers

    @cached_property
    def instances(self) -> list[tuple[VrrpInstance, Files]]:
        """Each VRRP instance, with the files of its balancer."""
        instances = []
        for vrrp, files in self.balancers:
            instances += [(instance, files) for instance in vrrp.instances]
        return instances

    @cached_property
    def node_names(self) -> frozenset[str]:
        """The brokers' Erlang node names, except those that only a shell could evaluate."""
        names = set()
        for files in self._broker_files:
            if files.host:
                hostname = files.environment.get("HOSTNAME", files.host)
                with contextlib.suppress(UserInputError):
                    names.add(resolve_node_name(files, hostname, files.environment))
        return frozenset(names)

    @cached_property
    def has_guest(self) -> bool:
        """Whether a broker may have the user guest."""
        is_defined = any(user.get("name") == GUEST for user in self.definitions.every("users"))
        return is_defined or any(_find_default_user(files) == GUEST for files in self._broker_files)

    @cached_property
    def definitions(self) -> Definitions:
        """The definitions of all brokers together."""
        files: set[ConfigFile] = set()
        for member in self.members:
            files.update(find_imported_definitions(member))
            files.update(file for file in member if file.name == TOPOLOGY_FILE)
        default_type = self._find_common_queue_type()
        return Definitions([read_definitions(file) for file in files], default_type)

    def _find_common_queue_type(self) -> str | None:
        """Return ``default_queue_type`` only if the brokers agree on it, as any of them may import the definitions."""
        default_types = {broker.get_value("default_queue_type") for broker in self.brokers}
        return default_types.pop() if len(default_types) == 1 else None


def _find_default_user(broker: MemberFiles) -> str | None:
    """Return the user that a broker creates on its first boot (``maybe_insert_default_data`` in rabbit.erl)."""
    values = read_settings(broker).values
    if "load_definitions" in values:
        return None
    from_variable, _ = get_variable("DEFAULT_USER", broker, broker.environment)
    if from_variable:
        return from_variable
    return values["default_user"].value if "default_user" in values else GUEST


def _select_lines(lines: Sequence[list[str]], keyword: str) -> list[list[str]]:
    return [words for words in lines if words[0] == keyword]


def _all_servers_send_proxy(lines: Sequence[list[str]]) -> bool:
    """Return whether ``send-proxy`` is on a ``default-server`` line, or else on every ``server`` line."""
    if any(_has_send_proxy(words) for words in _select_lines(lines, "default-server")):
        return True
    return all(_has_send_proxy(words) for words in _select_lines(lines, "server"))


def _has_send_proxy(words: Sequence[str]) -> bool:
    return any(word.startswith("send-proxy") for word in words)


@dataclass(frozen=True)
class Context:
    """Facts about one member. ``own`` are its files."""

    stack: StackContext
    own: Files

    @cached_property
    def settings(self) -> BrokerSettings:
        return read_settings(self.own)

    @cached_property
    def haproxy(self) -> ConfigFile | None:
        return find_haproxy_config(self.own)

    @cached_property
    def sections(self) -> list[Section]:
        return read_sections(self.haproxy, get_member(self.own).environment) if self.haproxy else []

    @cached_property
    def client_sections(self) -> list[Section]:
        """The HAProxy sections that the test clients pass through. They connect by address, to one port of the VIP."""
        frontends = [section for section in self.sections if section.kind in PROXIES and is_open(section)]
        entries = [frontend for frontend in frontends if binds_port(frontend, self.stack.amqp_at_vip)]
        if not entries:
            return self.sections
        other_frontends = [frontend for frontend in frontends if frontend not in entries]
        return _drop_other_routes(self.sections, entries, other_frontends)

    @cached_property
    def _amqp_sections(self) -> list[Section]:
        """The sections that serve AMQP to the test clients, or else to any client."""
        amqp_sections = find_amqp_sections(self.sections, self.stack.amqp)
        for_test_clients = [section for section in amqp_sections if section in self.client_sections]
        return for_test_clients or amqp_sections

    @cached_property
    def haproxy_lines(self) -> Lines:
        """All of HAProxy's lines, normalised."""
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
    def other_servers(self) -> frozenset[str]:
        """The ``backend/server`` names of HAProxy's servers for services other than RabbitMQ."""
        stack = self.stack
        ports = {*stack.amqp, *stack.management}
        return find_unrelated_servers(self.own, get_member(self.own).environment, stack.hosts, ports, stack.other_ports)

    def find_server(self, line: str) -> BackendServer | None:
        """Return the AMQP server that a normalised line declares."""
        words = split_words(line)
        for server in self.amqp_servers:
            if server.words == words:
                return server
        return None

    @cached_property
    def vip_ports(self) -> frozenset[int | None]:
        """The ports on which HAProxy accepts clients of a VIP."""
        hosts = set(WILDCARD_HOSTS)
        for instance, _ in self.stack.instances:
            hosts.update(instance.vips)
        own_binds = read_binds(self.own, get_member(self.own).environment)
        return frozenset(bind.port for bind in own_binds if bind.host.strip("[]") in hosts)

    @cached_property
    def instances(self) -> tuple[VrrpInstance, ...]:
        return tuple(instance for instance, files in self.stack.instances if files is self.own)

    @cached_property
    def keepalived(self) -> LoadedFiles:
        return read(self.own, get_member(self.own).host)

    @cached_property
    def keepalived_lines(self) -> list[ReadLine]:
        """The lines that keepalived reads, except those of untracked checks."""
        unused: set[ReadLine] = set()
        for vrrp, files in self.stack.balancers:
            if files is self.own:
                unused.update(vrrp.unused)
        return [line for line in self.keepalived.lines if line not in unused]

    @cached_property
    def detection_times(self) -> list[DetectionTime]:
        """The detection time of each keepalived check."""
        return [_compute_detection_time(settings) for settings in _list_check_settings(self.keepalived_lines)]

    def find_partners(self, instance: VrrpInstance) -> list[tuple[VrrpInstance, MemberFiles]]:
        """Return the instances of other balancers that share a VIP with it, or its name if it has no VIP."""
        partners = []
        for other, files in self.stack.instances:
            if files is not self.own and _is_partner(instance, other):
                partners.append((other, get_member(files)))
        return partners


def _drop_other_routes(
    sections: list[Section], entries: list[Section], other_frontends: list[Section]
) -> list[Section]:
    """Return the sections without the other frontends and their backends, except those that an entry leads to."""
    used_names = collect_backends(entries)  # a listen section can be both a frontend and an entry's backend
    unused_frontends = [frontend for frontend in other_frontends if frontend.name not in used_names]
    unused_backends = collect_backends(unused_frontends) - used_names
    return [section for section in sections if section not in unused_frontends and section.name not in unused_backends]


def _is_partner(instance: VrrpInstance, other: VrrpInstance) -> bool:
    if instance.vips:
        return not instance.vips.isdisjoint(other.vips)
    return instance.name == other.name


def _normalise(directives: Iterable[Directive]) -> Lines:
    return [(number, join_words(words)) for number, words in directives if words]


class DetectionTime(NamedTuple):
    """The lines of a keepalived check, and the seconds that it can take to detect a failure."""

    lines: frozenset[str]
    seconds: float


def _list_check_settings(lines: list[ReadLine]) -> list[Collection[Statement]]:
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
