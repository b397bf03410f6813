"""Derives the facts about a whole stack that diagnosis rules consult, such as the brokers' ports and heartbeat."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Container
from pytest_rmqha.deployment.facts.endpoints import find_services
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.deployment.origin import Files, find_boot_definitions, find_imported_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import (
    ConfigFile,
    MemberFiles,
    get_member,
    join_haproxy_configs,
)
from pytest_rmqha.formats.definitions.declared_queues import DeclaredQueue, resolve_queues, resolve_routers
from pytest_rmqha.formats.definitions.definitions import (
    Definitions,
    is_written_by_broker,
    read_definitions,
)
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.haproxy.inheritance import select_effective_lines
from pytest_rmqha.formats.haproxy.parser import (
    find_amqp_sections,
    read_sections,
)
from pytest_rmqha.formats.haproxy.timeouts import find_idle_timeouts
from pytest_rmqha.formats.keepalived.vrrp import Vrrp, VrrpInstance, normalise_address, read_vrrp
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSettings, read_settings
from pytest_rmqha.formats.rabbitmq.default_policies import read_default_policies
from pytest_rmqha.formats.rabbitmq.listeners import (
    amqp_ports,
    list_local_management_ports,
    management_ports,
    plugin_ports,
    tls_ports,
)
from pytest_rmqha.formats.rabbitmq.plugin_listeners import list_messaging_ports
from pytest_rmqha.model.balancer_system import BalancerSystem
from pytest_rmqha.model.objectives import HEARTBEAT
from pytest_rmqha.model.queues.queue import Queue
from pytest_rmqha.model.queues.routing import Router
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.model.topology import BY_SCRIPT, Topology
from pytest_rmqha.rules.definitions.mirroring import sets_policies_by_command
from pytest_rmqha.rules.preflight.peers import find_node_name

GUEST = "guest"


class BalancerVrrp(NamedTuple):
    """A balancer's VRRP configuration, and the files that it was read from."""

    vrrp: Vrrp
    files: Files


@dataclass(frozen=True)
class TopologyFacts:
    """What the topology says about a stack, and its members' files do not."""

    balancer_addresses: Mapping[str, str]  # by service
    vip: str = ""  # the VIP under test, if any
    is_joined_by_hand: bool = False  # commands or a script join the brokers, instead of peer discovery
    standalone_proxies: frozenset[str] = frozenset()  # the addresses of those whose clients may be on the same host
    script_accounts: Mapping[str, bool | None] = field(default_factory=dict)  # ``has_script_account``, by address
    configuration: Configuration | None = None  # for the rules that examine a whole deployment
    balancer_image: str = ""  # the deployment's own, if the copy runs it
    movable_brokers: frozenset[str] = frozenset()  # every name of those whose address can change
    haproxy_version: str = ""  # the user's, if the files state it
    systems: Mapping[str, BalancerSystem] = field(default_factory=dict)  # the balancers', by address
    has_balancer_on_server: bool = False  # and not in a container

    @classmethod
    def of_topology(cls, topology: Topology, configuration: Configuration | None = None) -> TopologyFacts:
        return cls(
            balancer_addresses={balancer.service: balancer.address for balancer in topology.balancers},
            vip=topology.vip or "",
            is_joined_by_hand=topology.is_joined_by_hand or topology.joined_by == BY_SCRIPT,
            standalone_proxies=frozenset(proxy.address for proxy in topology.standalone_proxies),
            script_accounts={balancer.address: balancer.has_script_account for balancer in topology.balancers},
            configuration=configuration,
            balancer_image=dict(topology.images).get("balancer", ""),
            movable_brokers=_name_movable_brokers(topology),
            haproxy_version=topology.haproxy_version,
            systems={balancer.address: balancer.system for balancer in topology.balancers},
            has_balancer_on_server=any(balancer.server is not None for balancer in topology.balancers),
        )


@dataclass(frozen=True)
class StackContext:
    """Facts derived from the files of all members, each computed once. ``series`` and ``facts`` may be unknown."""

    members: Sequence[Files]
    series: Series | None = None
    facts: TopologyFacts | None = None

    @cached_property
    def _broker_files(self) -> list[MemberFiles]:
        members = [get_member(files) for files in self.members]
        return [member for member in members if member.is_broker or read_settings(member).files]

    @cached_property
    def brokers(self) -> list[BrokerSettings]:
        return [read_settings(files) for files in self._broker_files]

    @cached_property
    def heartbeats(self) -> list[float]:
        """The heartbeat of each broker that is known to have heartbeats enabled, in seconds."""
        intervals = []
        for broker in self.brokers:
            value = broker.get_value("heartbeat")
            if value is None:
                intervals.append(HEARTBEAT)
            elif value.isdecimal() and int(value) > 0:
                intervals.append(float(value))
        return intervals

    @cached_property
    def heartbeat(self) -> float:
        """The longest of ``heartbeats``, or else RabbitMQ's default."""
        return max(self.heartbeats, default=HEARTBEAT)

    @cached_property
    def unread_heartbeat_source(self) -> str:
        """What may set the heartbeat of a broker whose files leave it at the default, or an empty string."""
        for files in self.members:
            unread = get_member(files).unread_settings
            if unread and read_settings(files).get_value("heartbeat") is None:
                return unread
        return ""

    @cached_property
    def amqp_ports(self) -> tuple[int, ...]:
        """The ports on which the brokers listen for AMQP."""
        return amqp_ports(self.members)

    @cached_property
    def management_ports(self) -> tuple[int, ...]:
        """The ports on which the brokers serve the management API."""
        return management_ports(self.members)

    @cached_property
    def local_management_ports(self) -> set[int]:
        """Those of them on which a broker listens only at a loopback address."""
        return {port for broker in self.brokers for port in list_local_management_ports(broker)}

    @cached_property
    def tls_ports(self) -> frozenset[int]:
        """Those of the AMQP and management ports that have TLS."""
        return tls_ports(self.members)

    @cached_property
    def non_amqp_ports(self) -> frozenset[int]:
        """The ports on which the brokers serve other protocols."""
        return plugin_ports(self.members).union(self.management_ports)

    @cached_property
    def messaging_ports(self) -> frozenset[int]:
        """The ports of MQTT, STOMP and streams."""
        return frozenset(list_messaging_ports(self._broker_files)).difference(self.amqp_ports)

    @cached_property
    def broker_hosts(self) -> frozenset[str]:
        """The names and addresses of the brokers, as far as they are known."""
        names = {files.host for files in self._broker_files if files.host}
        addresses = {files.address for files in self._broker_files if files.address}
        return frozenset(names | addresses)

    @cached_property
    def idle_timeout(self) -> float:
        """The shortest time after which an HAProxy disconnects an idle client, in seconds; infinite if none does."""
        timeouts = []
        for files in self.members:
            for config in join_haproxy_configs(files):
                timeouts += find_idle_timeouts(config, self.amqp_ports, get_member(files).environment)
        return min((timeout.seconds for timeout in timeouts), default=math.inf)

    @cached_property
    def vip_amqp_port(self) -> int | None:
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
        for instance in self.instances:
            if bound_vips := instance.vips & bound_hosts:
                return min(bound_vips)
        return None

    def _list_amqp_lines(self, files: Files) -> list[list[str]]:
        """Return the words of each line with which a member's HAProxy serves AMQP."""
        directives = []
        for config in join_haproxy_configs(files):
            sections = read_sections(config, get_member(files).environment)
            directives += select_effective_lines(find_amqp_sections(sections, self.amqp_ports), sections)
        return [list(directive.words) for directive in directives if directive.words]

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
    def balancers(self) -> list[BalancerVrrp]:
        """Each balancer's VRRP configuration, with its files."""
        balancers = []
        for files in self.members:
            if vrrp := read_vrrp(files, get_member(files).host):
                balancers.append(BalancerVrrp(vrrp, files))
        return balancers

    @cached_property
    def instances(self) -> list[VrrpInstance]:
        """The VRRP instances of all balancers."""
        instances: list[VrrpInstance] = []
        for balancer in self.balancers:
            instances += balancer.vrrp.instances
        return instances

    @cached_property
    def balancer_names(self) -> Mapping[str, str]:
        """The name of each balancer whose address is known, by that address: its service, or else its host."""
        names = {}
        for balancer in self.balancers:
            member = get_member(balancer.files)
            if member.address:
                names[normalise_address(member.address)] = member.host or member.address
        if self.facts:
            for service, address in self.facts.balancer_addresses.items():
                names[normalise_address(address)] = service
        return names

    def get_balancer_name(self, files: Files) -> str:
        """Return the name by which a message refers to a balancer."""
        member = get_member(files)
        return self.balancer_names.get(normalise_address(member.address)) or member.host or "a balancer"

    @cached_property
    def node_names(self) -> list[str]:
        """The brokers' Erlang node names in the order of ``brokers``, except those that are unknown."""
        names = [find_node_name(files) for files in self._broker_files]
        return [name for name in names if name]

    @property
    def knows_all_node_names(self) -> bool:
        return len(self.node_names) == len(self.brokers)

    @cached_property
    def has_guest(self) -> bool:
        """Whether a broker may have the user guest."""
        if any(user.get("name") == GUEST for user in self.definitions.list_entries("users")):
            return True
        if self._export_lists_every_user():
            return False
        return any(_find_default_user(files) == GUEST for files in self._broker_files)

    def _export_lists_every_user(self) -> bool:
        """Return whether an export shows which users exist. Any other import only adds to those of a new broker."""
        if self.configuration is None or self.configuration.imported is None:
            return False
        deployment = self.configuration.deployment
        if deployment.is_imported_by_setup or deployment.uses_reference_files:
            return False
        imported = self.configuration.imported
        return is_written_by_broker(imported) and bool(read_definitions(imported).get("users"))

    @cached_property
    def boot_users(self) -> frozenset[str]:
        """The users that a broker has after a boot with an empty disk, without any peer."""
        names: set[str] = set()
        for files in self._broker_files:
            for file in find_boot_definitions(files):
                names.update(str(user.get("name")) for user in read_definitions(file).get("users", ()))
            if default_user := _find_default_user(files):
                names.add(default_user)
        return frozenset(names)

    @cached_property
    def definitions(self) -> Definitions:
        """The definitions of all brokers together."""
        files: list[ConfigFile] = []
        for member in self.members:
            files.extend(find_imported_definitions(member))
            files.extend(file for file in member if file.name == TOPOLOGY_FILE)
        return Definitions(
            files=tuple(dict.fromkeys(files)),
            default_queue_type=self._find_common_queue_type(),
            default_policies=read_default_policies(self.brokers),
            release=(self.series.release or self.series.version) if self.series else "",
        )

    @property
    def configuration(self) -> Configuration | None:
        return self.facts.configuration if self.facts else None

    def find_container(self, member: Files) -> Container | None:
        """Return the real container of a member of a Compose project."""
        if self.configuration is None:
            return None
        for name, container in self.configuration.deployment.containers.items():
            if self.configuration.members[name] is member:
                return container
        return None

    @cached_property
    def may_have_further_policies(self) -> bool:
        return self.configuration is not None and sets_policies_by_command(self.configuration)

    @cached_property
    def queues(self) -> list[DeclaredQueue]:
        """The declared durable queues."""
        return resolve_queues(self.definitions)

    @cached_property
    def unmirrored(self) -> list[DeclaredQueue] | None:
        """The durable classic queues without a mirroring policy, or None if no queues are defined."""
        if not self.definitions.list_entries("queues"):
            return None
        classic = [declared for declared in self.queues if declared.queue.type == "classic"]
        return [declared for declared in classic if "ha-mode" not in declared.queue.effective_policy]

    @cached_property
    def queues_by_subject(self) -> Mapping[str, Queue]:
        return {str(declared.queue): declared.queue for declared in self.queues}

    @cached_property
    def queues_by_source(self) -> Mapping[tuple[str, str, str], list[DeclaredQueue]]:
        """The queues that get their settings from an entry, by its section, vhost and name."""
        by_source: dict[tuple[str, str, str], list[DeclaredQueue]] = {}
        for declared in self.queues:
            queue = declared.queue
            names = {"queues": queue.name, "policies": queue.policy, "parameters": declared.operator_policy}
            for section, name in names.items():
                by_source.setdefault((section, queue.vhost, name), []).append(declared)
        return by_source

    @cached_property
    def routers(self) -> Mapping[str, Router]:
        """The routing table of each vhost."""
        return resolve_routers(self.definitions)

    def _find_common_queue_type(self) -> str | None:
        """Return ``default_queue_type`` only if the brokers agree on it, as any of them may import the definitions."""
        default_types = {broker.get_value("default_queue_type") for broker in self.brokers}
        return default_types.pop() if len(default_types) == 1 else None


def _name_movable_brokers(topology: Topology) -> frozenset[str]:
    aliases = {host.address: host.aliases for host in topology.hosts}
    names: set[str] = set()
    for broker in topology.brokers:
        if not broker.has_fixed_address:
            names.update((broker.service, broker.hostname, *aliases[broker.address]))
    return frozenset(names)


def _find_default_user(broker: MemberFiles) -> str | None:
    """Return the user that a broker creates on its first boot (``maybe_insert_default_data`` in rabbit.erl)."""
    values = read_settings(broker).values
    if "load_definitions" in values:
        return None
    from_variable = get_variable("DEFAULT_USER", broker, broker.environment).value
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
