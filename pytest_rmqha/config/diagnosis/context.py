"""What the files of all members say together, read once for every line that is judged by it. Pure.

What decides whether a line does harm besides the line itself: the other files of its member, and the whole stack. Pure.
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.config.haproxy.binds import EVERYWHERE, binds, bound_by, is_open
from pytest_rmqha.config.haproxy.parser import (
    PROXIES,
    Lines,
    Section,
    Server,
    backends_of,
    idle_limits,
    lines_for,
    of_amqp,
    sections_in,
    serving_amqp,
    typed,
    words_by_line,
    words_of,
)
from pytest_rmqha.config.keepalived.parser import ReadLine, read, statements
from pytest_rmqha.config.keepalived.vrrp import Vrrp, VrrpInstance, vrrp_of
from pytest_rmqha.config.loading.endpoints import servers_elsewhere, services_of
from pytest_rmqha.config.loading.origin import Files, imported_definitions
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE
from pytest_rmqha.config.rabbitmq.broker_environment import node_name, variable_of
from pytest_rmqha.config.rabbitmq.broker_settings import Settings, settings_of
from pytest_rmqha.config.rabbitmq.definitions import Defined, definitions_of
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.source.config_file import ConfigFile, MemberFiles, haproxy_text, haproxy_texts, member_of
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.objectives import HEARTBEAT

GUEST = "guest"


@dataclass(frozen=True)
class WholeStack:
    """``members``: the files of each."""

    members: Sequence[Files]

    @cached_property
    def _settings(self) -> list[tuple[MemberFiles, Settings]]:
        """Of each broker."""
        found = [(member_of(files), settings_of(files)) for files in self.members]
        return [(files, settings) for files, settings in found if settings.files]

    @cached_property
    def brokers(self) -> list[Settings]:
        return [settings for _, settings in self._settings]

    @cached_property
    def heartbeat(self) -> float:
        """Seconds, the longest of any broker that sends one."""
        stated = [one.values["heartbeat"].value for one in self.brokers if "heartbeat" in one.values]
        found = [float(text) for text in stated if text.isdecimal() and int(text)]
        return max(found) if found else HEARTBEAT

    @cached_property
    def amqp(self) -> tuple[int, ...]:
        """The ports where brokers listen for it."""
        return amqp_ports(self.members)

    @cached_property
    def management(self) -> tuple[int, ...]:
        return management_ports(self.members)

    @cached_property
    def answering(self) -> frozenset[int]:
        """Where brokers answer whoever asks for something else than AMQP."""
        return plugin_ports(self.members).union(self.management)

    @cached_property
    def hosts(self) -> frozenset[str]:
        """Names and addresses of the brokers, as far as they are known."""
        return frozenset(name for files, _ in self._settings for name in (files.host, files.address) if name)

    @cached_property
    def idle_limit(self) -> float:
        """Seconds after which a haproxy cuts a client that says nothing."""
        texts = [(cfg, member_of(files).environment) for files in self.members for cfg in haproxy_texts(files)]
        limits = [limit for cfg, known in texts for _, _, limit in idle_limits(cfg, self.amqp, known)]
        return min(limits, default=math.inf)

    @cached_property
    def amqp_at_vip(self) -> int | None:
        """The port of the VIP where the run's clients find AMQP, if they do."""
        known = {str(n): member_of(files) for n, files in enumerate(self.members)}
        brokers = {name: files for name, files in known.items() if settings_of(files).files} or {"": MemberFiles()}
        balancers = {name: files for name, files in known.items() if haproxy_texts(files)}
        environments = {name: files.environment for name, files in known.items()}
        bound = {one.host for name, files in balancers.items() for one in bound_by(files, environments[name])}
        vip = next((vip for one, _ in self.instances for vip in sorted(one.vips) if vip in bound), None)
        try:
            found = services_of(brokers, balancers, vip, environments).amqp_at_vip
        except UserInputError:
            return None
        return found.port if found else None

    def amqp_lines(self, files: Files) -> list[list[str]]:
        """The words of each line by which a member's haproxy serves AMQP."""
        known, found = member_of(files).environment, []
        for cfg in haproxy_texts(files):
            read_as = words_by_line(sections_in(cfg, known))
            found += [read_as[number] for number, _ in of_amqp(cfg.bare_lines, self.amqp, known)]
        return [words for words in found if words]

    @cached_property
    def expects_proxy(self) -> bool:
        """Whether each broker wants the PROXY protocol of whoever connects."""
        stated = [one.values.get("proxy_protocol") for one in self.brokers]
        return bool(stated) and all(one is not None and one.value == "true" for one in stated)

    @cached_property
    def sends_proxy(self) -> bool:
        """Whether each balancer speaks it to each broker."""
        found = []
        for lines in map(self.amqp_lines, self.members):
            usual = any(words[0] == "default-server" and _speaks_proxy(words) for words in lines)
            found += [usual or _speaks_proxy(words) for words in lines if words[0] == "server"]
        return bool(found) and all(found)

    @cached_property
    def balancers(self) -> list[tuple[Vrrp, Files]]:
        """What keepalived reads on each, with the files that state it."""
        read = [(vrrp_of(files, member_of(files).host), files) for files in self.members]
        return [(vrrp, files) for vrrp, files in read if vrrp is not None]

    @cached_property
    def instances(self) -> list[tuple[VrrpInstance, Files]]:
        return [(one, files) for vrrp, files in self.balancers for one in vrrp.instances]

    @cached_property
    def node_names(self) -> frozenset[str]:
        """Of the brokers' Erlang nodes; those that only a shell could tell are missing."""
        found = set()
        for files in (files for files, _ in self._settings if files.host):
            try:
                found.add(node_name(files, files.environment.get("HOSTNAME", files.host or ""), files.environment))
            except UserInputError:
                continue
        return frozenset(found)

    @cached_property
    def has_guest(self) -> bool:
        """Whether a broker may have the user guest, which it makes itself unless another one is its default user, or it has
        definitions to load (``maybe_insert_default_data`` in rabbit.erl).
        """
        names = {str(user.get("name")) for user in self.defined.every("users")}
        for files, settings in self._settings:
            if "load_definitions" in settings.values:
                continue
            stated = settings.values.get("default_user")
            variable = variable_of("DEFAULT_USER", files, files.environment)[0]  # it wins (rabbit.erl)
            names.add(variable or (stated.value if stated else GUEST))
        return GUEST in names

    @cached_property
    def defined(self) -> Defined:
        """Queues get the type that all brokers call the usual one, for any of them may import the queues."""
        files = {
            file
            for of_member in self.members
            for file in (*imported_definitions(of_member), *(f for f in of_member if f.name == TOPOLOGY_FILE))
        }
        stated = [one.values.get("default_queue_type") for one in self.brokers]
        types = {one.value if one else None for one in stated}
        return Defined([definitions_of(file) for file in files], types.pop() if len(types) == 1 else None)


def _speaks_proxy(words: Sequence[str]) -> bool:
    return any(word.startswith("send-proxy") for word in words)


@dataclass(frozen=True)
class Context:
    """``own``: the files of the member whose lines are judged."""

    stack: WholeStack
    own: Files

    @cached_property
    def settings(self) -> Settings:
        return settings_of(self.own)

    @cached_property
    def sections(self) -> list[Section]:
        """Of the member's haproxy."""
        cfg = haproxy_text(self.own)
        return sections_in(cfg, member_of(self.own).environment) if cfg else []

    @cached_property
    def passed_sections(self) -> list[Section]:
        """Those of the member's haproxy that clients of AMQP pass, who come by address and to one port of the VIP."""
        fronts = [section for section in self.sections if section.kind in PROXIES and is_open(section)]
        theirs = [section for section in fronts if binds(section, self.stack.amqp_at_vip)]
        used = {name for section in theirs for name in backends_of(section)}
        others = [section for section in fronts if section not in theirs and section.name not in used]
        elsewhere = {name for section in others for name in backends_of(section)} - used
        return [s for s in self.sections if not theirs or (s not in others and s.name not in elsewhere)]

    @cached_property
    def _serving(self) -> list[Section]:
        """Those that serve AMQP to these clients."""
        serving = serving_amqp(self.sections, self.stack.amqp)
        return [section for section in serving if section in self.passed_sections] or serving

    @cached_property
    def haproxy(self) -> Sequence[tuple[ConfigFile, Lines, Lines]]:
        """What the member's haproxy reads, each line typed as it is understood: all of them, and those that serve AMQP."""
        cfg = haproxy_text(self.own)
        read_as = {number: typed(words) for number, words in words_by_line(self.sections).items() if words}
        serving = lines_for(self._serving, self.sections) if self._serving else [*read_as.items()]
        lines = [(number, read_as[number]) for number, _ in serving if number in read_as]
        return [(cfg, [*read_as.items()], lines)] if cfg else []

    @cached_property
    def expects_an_answer(self) -> bool:
        """Whether the member's haproxy looks at what a broker answers to its check."""
        asked = ("tcp-check expect", "http-check expect", "option httpchk", "type httpchk")
        return any(line.startswith(asked) for _, _, serving in self.haproxy for _, line in serving)

    @cached_property
    def amqp_servers(self) -> list[Server]:
        """Those for AMQP of the member's haproxy; all of them where nobody can tell which ones are."""
        return [server for section in self._serving or self.sections for server in section.servers]

    @cached_property
    def elsewhere(self) -> frozenset[str]:
        """ "backend/server" of what the member's haproxy has for services that are none of the brokers'."""
        stack = self.stack
        ports = {*stack.amqp, *stack.management}
        return servers_elsewhere(self.own, member_of(self.own).environment, stack.hosts, ports, stack.answering)

    def server_in(self, line: str) -> Server | None:
        words = words_of(line)
        return next((server for server in self.amqp_servers if server.words == words), None)

    @cached_property
    def reached_ports(self) -> frozenset[int | None]:
        """Where the member's haproxy listens for clients of a VIP, whoever holds it."""
        vips = {vip for one, _ in self.stack.instances for vip in one.vips}
        bound = bound_by(self.own, member_of(self.own).environment)
        return frozenset(one.port for one in bound if one.host.strip("[]") in {*EVERYWHERE, "::", *vips})

    @cached_property
    def instances(self) -> tuple[VrrpInstance, ...]:
        return tuple(one for one, files in self.stack.instances if files is self.own)

    @cached_property
    def keepalived(self) -> tuple[Sequence[ConfigFile], Sequence[ReadLine]]:
        """The files that the member's keepalived reads, and their lines without those of checks that nobody tracks."""
        reading = read(self.own, member_of(self.own).host)
        unused = {line for vrrp, files in self.stack.balancers if files is self.own for line in vrrp.unused}
        return reading.files, [line for line in reading.lines if line not in unused]

    @cached_property
    def paces(self) -> list[tuple[frozenset[str], float]]:
        """Of each check of the member's keepalived: its lines, and how many seconds may pass until it has failed."""
        found: dict[str, dict[str, tuple[str, str]]] = {}
        for one in statements(self.keepalived[1]):
            if one.block and one.block[0].startswith("vrrp_script") and len(one.words) > 1:
                found.setdefault(one.block[0], {})[one.words[0]] = (one.line.text, one.words[1])
        return [(frozenset(text for text, _ in stated.values()), _pace(stated)) for stated in found.values()]

    def partners(self, instance: VrrpInstance) -> list[tuple[VrrpInstance, MemberFiles]]:
        """The instances of other balancers that share an address with it, or its name where it has none here."""
        others = [(one, member_of(files)) for one, files in self.stack.instances if files is not self.own]
        return [
            (one, files)
            for one, files in others
            if one.vips & instance.vips or (one.name == instance.name and not instance.vips)
        ]


def _pace(stated: dict[str, tuple[str, str]]) -> float:
    """keepalived's own is one look a second, and one that fails is enough (vrrp_parser.c)."""
    numbers = {key: float(value) for key, (_, value) in stated.items() if re.fullmatch(r"\d+(\.\d*)?", value)}
    interval = numbers.get("interval", 1.0)
    return interval * numbers.get("fall", 1.0) + numbers.get("timeout", interval)
