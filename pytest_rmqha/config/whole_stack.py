"""What the files of all members say together, read once for every line that is judged by it. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from pytest_rmqha.config.bound import bound_by
from pytest_rmqha.config.broker_environment import node_name, variable_of
from pytest_rmqha.config.broker_settings import Settings, settings_of
from pytest_rmqha.config.config_file import MemberFiles, haproxy_texts, member_of
from pytest_rmqha.config.defined import Defined
from pytest_rmqha.config.definitions_json import definitions_of
from pytest_rmqha.config.haproxy_cfg import idle_limits, of_amqp, sections_in, words_by_line
from pytest_rmqha.config.listeners import amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.origin import Files, imported_definitions
from pytest_rmqha.config.served import services_of
from pytest_rmqha.config.tree import TOPOLOGY_FILE
from pytest_rmqha.config.vrrp import Vrrp, VrrpInstance, vrrp_of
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
