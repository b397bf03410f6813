"""What a rule's predicate can consult besides the line itself: the other files of the member, and those of the stack."""

from __future__ import annotations

import contextlib
import math
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.config.haproxy.binds import WILDCARD_HOSTS, binds, is_open, read_binds
from pytest_rmqha.config.haproxy.parser import (
    PROXIES,
    BackendServer,
    Lines,
    Section,
    find_amqp_sections,
    find_idle_timeouts,
    join_words,
    list_backends,
    read_sections,
    select_effective_lines,
    split_words,
)
from pytest_rmqha.config.keepalived.parser import ReadLine, parse_statements, read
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


@dataclass(frozen=True)
class StackContext:
    """Facts derived from the files of all members, each computed once."""

    members: Sequence[Files]

    @cached_property
    def _settings(self) -> list[tuple[MemberFiles, BrokerSettings]]:
        found = [(get_member(files), read_settings(files)) for files in self.members]
        return [(files, settings) for files, settings in found if settings.files]

    @cached_property
    def brokers(self) -> list[BrokerSettings]:
        return [settings for _, settings in self._settings]

    @cached_property
    def heartbeat(self) -> float:
        """The longest heartbeat of any broker that has heartbeats enabled, in seconds."""
        values = [one.values["heartbeat"].value for one in self.brokers if "heartbeat" in one.values]
        found = [float(text) for text in values if text.isdecimal() and int(text)]
        return max(found) if found else HEARTBEAT

    @cached_property
    def amqp(self) -> tuple[int, ...]:
        """The ports on which the brokers listen for AMQP."""
        return amqp_ports(self.members)

    @cached_property
    def management(self) -> tuple[int, ...]:
        return management_ports(self.members)

    @cached_property
    def other_ports(self) -> frozenset[int]:
        """The ports on which the brokers serve other protocols."""
        return plugin_ports(self.members).union(self.management)

    @cached_property
    def hosts(self) -> frozenset[str]:
        """The names and addresses of the brokers, as far as they are known."""
        return frozenset(name for files, _ in self._settings for name in (files.host, files.address) if name)

    @cached_property
    def idle_limit(self) -> float:
        """The shortest time after which an HAProxy disconnects an idle client, in seconds."""
        texts = [(cfg, get_member(files).environment) for files in self.members for cfg in join_haproxy_configs(files)]
        limits = [limit for cfg, known in texts for _, _, limit in find_idle_timeouts(cfg, self.amqp, known)]
        return min(limits, default=math.inf)

    @cached_property
    def amqp_at_vip(self) -> int | None:
        """The port of the VIP on which the test clients reach AMQP, if any."""
        known = {str(n): get_member(files) for n, files in enumerate(self.members)}
        brokers = {name: files for name, files in known.items() if read_settings(files).files} or {"": MemberFiles()}
        balancers = {name: files for name, files in known.items() if join_haproxy_configs(files)}
        environments = {name: files.environment for name, files in known.items()}
        bound = {one.host for name, files in balancers.items() for one in read_binds(files, environments[name])}
        vip = next((vip for one, _ in self.instances for vip in sorted(one.vips) if vip in bound), None)
        try:
            found = find_services(brokers, balancers, vip, environments).amqp_at_vip
        except UserInputError:
            return None
        return found.port if found else None

    def amqp_lines(self, files: Files) -> list[list[str]]:
        """Return the words of each line with which a member's HAProxy serves AMQP."""
        each = (read_sections(cfg, get_member(files).environment) for cfg in join_haproxy_configs(files))
        found = (select_effective_lines(find_amqp_sections(sections, self.amqp), sections) for sections in each)
        return [words for lines in found for _, words in lines if words]

    @cached_property
    def expects_proxy(self) -> bool:
        """Whether every broker expects the PROXY protocol."""
        values = [one.values.get("proxy_protocol") for one in self.brokers]
        return bool(values) and all(one is not None and one.value == "true" for one in values)

    @cached_property
    def sends_proxy(self) -> bool:
        """Whether every balancer sends the PROXY protocol to every broker."""
        found = []
        for lines in map(self.amqp_lines, self.members):
            by_default = any(words[0] == "default-server" and _has_send_proxy(words) for words in lines)
            found += [by_default or _has_send_proxy(words) for words in lines if words[0] == "server"]
        return bool(found) and all(found)

    @cached_property
    def balancers(self) -> list[tuple[Vrrp, Files]]:
        """Each balancer's VRRP configuration, with its files."""
        read = [(read_vrrp(files, get_member(files).host), files) for files in self.members]
        return [(vrrp, files) for vrrp, files in read if vrrp is not None]

    @cached_property
    def instances(self) -> list[tuple[VrrpInstance, Files]]:
        return [(one, files) for vrrp, files in self.balancers for one in vrrp.instances]

    @cached_property
    def node_names(self) -> frozenset[str]:
        """The brokers' Erlang node names, except those that only a shell could evaluate."""
        found = set()
        for files in (files for files, _ in self._settings if files.host):
            hostname = files.environment.get("HOSTNAME", files.host or "")
            with contextlib.suppress(UserInputError):
                found.add(resolve_node_name(files, hostname, files.environment))
        return frozenset(found)

    @cached_property
    def has_guest(self) -> bool:
        """Whether a broker may have the user guest.

        A broker creates it unless it has another default user or loads definitions (``maybe_insert_default_data`` in rabbit.erl).
        """
        names = {str(user.get("name")) for user in self.defined.every("users")}
        for files, settings in self._settings:
            if "load_definitions" in settings.values:
                continue
            values = settings.values.get("default_user")
            variable = get_variable("DEFAULT_USER", files, files.environment)[0]  # takes precedence (rabbit.erl)
            names.add(variable or (values.value if values else GUEST))
        return GUEST in names

    @cached_property
    def defined(self) -> Definitions:
        """All definitions. The default queue type counts only if the brokers agree on it, as any of them may import."""
        files = {
            file
            for of_member in self.members
            for file in (*find_imported_definitions(of_member), *(f for f in of_member if f.name == TOPOLOGY_FILE))
        }
        values = [one.values.get("default_queue_type") for one in self.brokers]
        types = {one.value if one else None for one in values}
        return Definitions([read_definitions(file) for file in files], types.pop() if len(types) == 1 else None)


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
    def sections(self) -> list[Section]:
        cfg = find_haproxy_config(self.own)
        return read_sections(cfg, get_member(self.own).environment) if cfg else []

    @cached_property
    def client_sections(self) -> list[Section]:
        """The HAProxy sections that the test clients pass through. They connect by address, to one port of the VIP."""
        fronts = [section for section in self.sections if section.kind in PROXIES and is_open(section)]
        entry = [section for section in fronts if binds(section, self.stack.amqp_at_vip)]
        used = {name for section in entry for name in list_backends(section)}
        others = [section for section in fronts if section not in entry and section.name not in used]
        elsewhere = {name for section in others for name in list_backends(section)} - used
        return [s for s in self.sections if not entry or (s not in others and s.name not in elsewhere)]

    @cached_property
    def _serving(self) -> list[Section]:
        """The sections that serve AMQP to the test clients."""
        serving = find_amqp_sections(self.sections, self.stack.amqp)
        return [section for section in serving if section in self.client_sections] or serving

    @cached_property
    def haproxy(self) -> Sequence[tuple[ConfigFile, Lines, Lines]]:
        """HAProxy's configuration, all its normalised lines, and those of them that serve AMQP."""
        cfg = find_haproxy_config(self.own)
        everything, serving = (
            [(number, join_words(words)) for number, words in select_effective_lines(chosen, self.sections) if words]
            for chosen in ((), self._serving)
        )
        return [(cfg, everything, serving)] if cfg else []

    @cached_property
    def expects_a_reply(self) -> bool:
        """Whether HAProxy's health check inspects the broker's reply."""
        keywords = ("tcp-check expect", "http-check expect", "option httpchk", "type httpchk")
        return any(line.startswith(keywords) for _, _, serving in self.haproxy for _, line in serving)

    @cached_property
    def amqp_servers(self) -> list[BackendServer]:
        """HAProxy's AMQP servers, or all its servers if those cannot be determined."""
        return [server for section in self._serving or self.sections for server in section.servers]

    @cached_property
    def other_servers(self) -> frozenset[str]:
        """The ``backend/server`` names of HAProxy's servers for services other than RabbitMQ."""
        stack = self.stack
        ports = {*stack.amqp, *stack.management}
        return find_unrelated_servers(self.own, get_member(self.own).environment, stack.hosts, ports, stack.other_ports)

    def find_server(self, line: str) -> BackendServer | None:
        words = split_words(line)
        return next((server for server in self.amqp_servers if server.words == words), None)

    @cached_property
    def vip_ports(self) -> frozenset[int | None]:
        """The ports on which HAProxy accepts clients of a VIP."""
        vips = {vip for one, _ in self.stack.instances for vip in one.vips}
        bound = read_binds(self.own, get_member(self.own).environment)
        return frozenset(one.port for one in bound if one.host.strip("[]") in {*WILDCARD_HOSTS, "::", *vips})

    @cached_property
    def instances(self) -> tuple[VrrpInstance, ...]:
        return tuple(one for one, files in self.stack.instances if files is self.own)

    @cached_property
    def keepalived(self) -> tuple[Sequence[ConfigFile], Sequence[ReadLine]]:
        """The files that keepalived reads, and their lines, except those of untracked checks."""
        reading = read(self.own, get_member(self.own).host)
        unused = {line for vrrp, files in self.stack.balancers if files is self.own for line in vrrp.unused}
        return reading.files, [line for line in reading.lines if line not in unused]

    @cached_property
    def detection_times(self) -> list[tuple[frozenset[str], float]]:
        """The lines of each keepalived check, and the seconds that it can take to detect a failure."""
        found: dict[str, dict[str, tuple[str, str]]] = {}
        for one in parse_statements(self.keepalived[1]):
            if one.block and one.block[0].startswith("vrrp_script") and len(one.words) > 1:
                found.setdefault(one.block[0], {})[one.words[0]] = (one.line.text, one.words[1])
        return [(frozenset(text for text, _ in values.values()), _detection_time(values)) for values in found.values()]

    def partners(self, instance: VrrpInstance) -> list[tuple[VrrpInstance, MemberFiles]]:
        """Return the instances of other balancers that share a VIP with it, or its name if it has no VIP."""
        others = [(one, get_member(files)) for one, files in self.stack.instances if files is not self.own]
        return [
            (one, files)
            for one, files in others
            if one.vips & instance.vips or (one.name == instance.name and not instance.vips)
        ]


def _detection_time(values: dict[str, tuple[str, str]]) -> float:
    """By default keepalived checks once a second, and one failure is enough (vrrp_parser.c)."""
    numbers = {key: float(value) for key, (_, value) in values.items() if re.fullmatch(r"\d+(\.\d*)?", value)}
    interval = numbers.get("interval", 1.0)
    return interval * numbers.get("fall", 1.0) + numbers.get("timeout", interval)
