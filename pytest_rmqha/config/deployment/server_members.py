"""Works out which brokers and proxies a folder of server files describes, and what they are called."""

from __future__ import annotations

import itertools
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from pytest_rmqha.config.deployment.discovery import HOST_NAME, find_peers
from pytest_rmqha.config.deployment.network import is_host_address, list_sources, read_instances
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import Overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.deployment.server_files import HostFiles
from pytest_rmqha.config.deployment.server_layout import BROKER_KINDS, HAPROXY_CFG, KEEPALIVED_CONF, NGINX_CONF, Layout
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, DEFAULT_MANAGEMENT_PORTS, FAMILY, NO_TCP_PORT
from pytest_rmqha.config.haproxy.parser import Section, find_amqp_sections, read_sections
from pytest_rmqha.config.keepalived.parser import Statement
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.rabbitmq.broker_environment import get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, PLUGIN_PORTS, amqp_ports
from pytest_rmqha.config.source.config_file import MemberFiles, find_haproxy_config
from pytest_rmqha.errors import UserInputError

_NGINX_SERVER = re.compile(r"^[^#\n]*?\b(?:server|proxy_pass)\s+([\w.-]+):(\d+)", re.MULTILINE)


@dataclass(eq=False)
class Member:
    """A broker or a proxy while it is being derived. ``name`` is its folder's name, or what the files call it."""

    name: str
    tree: HostFiles
    files: MemberFiles
    hostname: str
    aliases: list[str] = field(default_factory=list)
    address: str = ""
    variables: dict[str, str] = field(default_factory=dict)

    @property
    def names(self) -> list[str]:
        return [name for name in dict.fromkeys([self.hostname, self.name, *self.aliases]) if not is_ipv4(name)]

    def is_called(self, name: str) -> bool:
        """Return whether this is its address or one of its names, with or without a domain."""
        if is_ipv4(name):
            return name == self.address
        pairs = ((own.lower(), name.lower()) for own in self.names)
        return any(f"{a}.".startswith(f"{b}.") or b.startswith(f"{a}.") for a, b in pairs)

    @cached_property
    def sections(self) -> list[Section]:
        haproxy = find_haproxy_config(self.files)
        return read_sections(haproxy, self.files.environment) if haproxy else []

    @cached_property
    def statements(self) -> list[Statement]:
        return read_instances(self.files, self.files.host)


@dataclass(frozen=True)
class _Server:
    label: str
    host: str
    port: int
    backend: str


def split_address(address: str) -> tuple[str, str]:
    """Return the host and the port of an HAProxy address. The host is empty unless it is a name or an IPv4 address."""
    host, _, port = FAMILY.sub("", address).partition(":")
    return host if HOST_NAME.fullmatch(host) and not NO_TCP_PORT.match(address) else "", port


class Members:
    """The brokers and proxies of a folder. ``addresses`` maps the names in all hosts files to their addresses."""

    def __init__(self, layout: Layout, overrides: Overrides, problems: Problems) -> None:
        self.layout, self.overrides, self.problems = layout, overrides, problems
        self.used: set[Path] = set()
        self.notes = Notes()
        self.addresses: dict[str, str] = {}
        self.brokers: list[Member] = []
        self.proxies: list[Member] = []
        self._places = {name: place for name, place in layout.hosts.items() if overrides.roles.get(name) != "ignore"}
        for name in ("", *self._places):
            self._read_hosts_file(HostFiles(layout, name, self.used))
        self._find_proxies()
        self._find_brokers()

    def _read_hosts_file(self, tree: HostFiles) -> None:
        file = tree.read_system_file("/etc/hosts")
        for words in (line.partition("#")[0].split() for line in (file.lines if file else ())):
            if words and is_host_address(words[0]):
                self.addresses = dict.fromkeys(words[1:], words[0]) | self.addresses

    def _create(self, name: str, role: str) -> Member:
        tree = HostFiles(self.layout, name, self.used)
        stated = tree.read_system_file("/etc/hostname") if name in self._places else None
        hostname = next((n for _, line in (stated.bare_lines if stated else ()) for n in line.split()), name)
        hostname = hostname if HOST_NAME.fullmatch(hostname) and not hostname.startswith("localhost") else name
        hostname = f"host-{hostname.replace('.', '-')}" if is_ipv4(hostname) else hostname
        hostname = re.sub(r"[^A-Za-z0-9_.-]+", "-", hostname).strip("-_.") or "host"
        variables = tree.read_haproxy_variables() if role == "balancer" else {}
        member = Member(name, tree, tree.select(role, hostname, variables), hostname, variables=variables)
        given = (
            host.address for key, host in self.overrides.hosts.items() if key in (name, hostname.partition(".")[0])
        )
        listed = (address for known, address in self.addresses.items() if member.is_called(known))
        exact = (self.addresses.get(known, "") for known in member.names)
        member.address = next(filter(is_host_address, (*given, name, *exact, *listed)), "")
        return member

    def _list_named(self, role: str) -> list[str]:
        return [name for name, given in self.overrides.roles.items() if given == role]

    def _find_proxies(self) -> None:
        kinds, shared = {HAPROXY_CFG, KEEPALIVED_CONF, NGINX_CONF}, self.layout.shared.main
        names = [name for name, place in self._places.items() if kinds & {*place.main}] + self._list_named("proxy")
        if KEEPALIVED_CONF in shared:
            file = HostFiles(self.layout, "", self.used).read_system_file(f"/etc/keepalived/{KEEPALIVED_CONF}")
            names += re.findall(r"^\s*@\^?([\w.-]+)\s", file.text if file else "", re.MULTILINE)
        for name in dict.fromkeys(names or ["proxy"] * bool(kinds & {*shared})):
            proxy = self._create(name, "balancer")
            if not any(section.servers for section in proxy.sections):  # the package's own file serves nothing
                self.used -= {file.origin for file in proxy.files if not proxy.statements}
                if proxy.statements:
                    got = "keepalived on a host without a haproxy.cfg that has servers"
                    remedy = (
                        "add the hosts' haproxy.cfg; to test the brokers without the VIP, leave keepalived.conf out"
                    )
                    expected = "keepalived beside HAProxy, the only use of it that can be tested"
                    self.problems.add(UserInputError("proxy", got, expected, remedy), decisive=True)
                    continue
                proxy = Member(name, proxy.tree, proxy.tree.select_nginx(), proxy.hostname, address=proxy.address)
            self.proxies += [proxy] if proxy.files else []
        if any(proxy.sections for proxy in self.proxies):
            self.used -= {file.origin for proxy in self.proxies if not proxy.sections for file in proxy.files}
            self.proxies = [proxy for proxy in self.proxies if proxy.sections]
        if len(self.proxies) == 1:
            self.notes.assume(
                "There is one proxy, because the folder has one set of its files. If there are more, give each a "
                "sub-folder, or name them under roles in rmqha.yaml."
            )
        for proxy in self.proxies:
            self._claim(proxy, list_sources(proxy.statements), self.proxies)

    @staticmethod
    def _claim(member: Member, addresses: Sequence[str], others: Sequence[Member]) -> None:
        """Give a member the first usable address. One that a copied file repeats stays with its first owner."""
        free = (one for one in addresses if is_host_address(one) and all(one != other.address for other in others))
        member.address = member.address or next(free, "")

    def _find_brokers(self) -> None:
        folders = [name for name, place in self._places.items() if BROKER_KINDS & {*place.main}]
        for name in dict.fromkeys([*folders, *self._list_named("broker")]):
            self._add_broker(name)
        samples = [broker.files for broker in self.brokers] or [self._create("", "broker").files]
        for settings in map(read_settings, samples):  # such a file may be the one that lists the nodes
            for file, line, reason in (one for one in settings.unparsed if one[0].name == "rabbitmq.config"):
                error = UserInputError(file.where(line), f"a file that {reason}", "Erlang terms", "correct the syntax")
                self.problems.add(error, decisive=True)
        peers = list(dict.fromkeys(host for files in samples for host in find_peers(files)))
        behind = {proxy.name: self._list_servers(proxy, amqp_ports(samples)) for proxy in self.proxies}
        servers = list(dict.fromkeys(server for own in behind.values() for server in own))
        named = [*peers, *(name for server in servers for name in (server.label, server.host))]
        is_anonymous = len(folders) == 1 and not any(map(self.brokers[0].is_called, named))
        if is_anonymous and max(len(peers), len({server.host for server in servers})) > 1:
            self.notes.assume(f"All brokers use the RabbitMQ files of {folders[0]}, which names none of them.")
            place = self._places[folders[0]]
            self.layout.shared.main |= {kind: path for kind, path in place.main.items() if kind in BROKER_KINDS}
            self.layout.shared.roots += place.roots
            self.layout.hosts[folders[0]].roots = []
            self.brokers = [self._add_broker(name) for name in self._list_named("broker")]
        self._match_peers(peers)
        self._match_servers(servers, is_complete=len(peers) > 1)
        ignored = self._list_named("ignore")
        self.brokers = [broker for broker in self.brokers if not any(map(broker.is_called, ignored))]
        self._check_ports(servers)
        clusters = {name: {self._find_broker(one.host) for one in own} - {None} for name, own in behind.items()}
        for (one, first), (other, second) in itertools.combinations(clusters.items(), 2):
            if not peers and min(len(first), len(second)) > 1 and first.isdisjoint(second):
                got, remedy = f"{one} and {other}, which have no broker in common", "name the folder of one environment"
                self.problems.add(UserInputError("proxies", got, "one cluster", remedy), decisive=True)

    def _add_broker(self, name: str) -> Member:
        beside = next((proxy for proxy in self.proxies if proxy.is_called(name)), None)
        folder = next((one for one in self._places if name.startswith(f"{one}.") and not is_ipv4(name)), name)
        has_folder = beside is not None and beside.name in self._places and not is_ipv4(name)
        broker = self._create(beside.name if beside and has_folder else folder, "broker")
        broker.aliases.append(name)
        if broker.name in self._places:
            node = get_variable("NODENAME", broker.files, broker.files.environment)[0].partition("@")[2]
            if HOST_NAME.fullmatch(node) and not node.startswith(LOOPBACK) and not self._find_broker(node):
                broker.aliases.append(node)
            values = read_settings(broker.files).values.items()
            bound = [one.value.partition(":")[0] for key, one in values if key.startswith("listeners.")]
            self._claim(broker, [self.addresses.get(node, node), *bound], self.brokers)
        self._claim(broker, [beside.address] if beside else [], self.brokers)
        self.brokers.append(broker)
        return broker

    def _find_broker(self, name: str) -> Member | None:
        known = (name, self.addresses.get(name, name))
        return next((broker for one in known for broker in self.brokers if broker.is_called(one)), None)

    def _match_peers(self, peers: Sequence[str]) -> None:
        if len(peers) == len(self.brokers) and peers and not any(map(self._find_broker, peers)):
            for broker, peer in zip(self.brokers, sorted(peers), strict=True):
                self._pair(broker, peer, "peer discovery")
        for peer in peers:
            broker = self._find_broker(peer) or self._add_broker(peer)
            broker.aliases.append(peer)
            is_stated = broker.name in self._places and broker.tree.read_system_file("/etc/hostname")
            is_longer = peer.startswith(f"{broker.hostname}.")
            if not is_ipv4(peer) and (is_longer or not (is_stated or broker.hostname.startswith(f"{peer}."))):
                broker.hostname = peer

    def _pair(self, broker: Member, host: str, source: str) -> None:
        self.notes.assume(f"{host} in {source} is the broker {broker.name}; they were matched by their order.")
        broker.aliases.append(host)
        self._claim(broker, [self.addresses.get(host, host)], self.brokers)

    @staticmethod
    def _list_servers(proxy: Member, ports: Sequence[int]) -> list[_Server]:
        """Return the servers to which a proxy sends AMQP."""
        amqp, others = {*ports, *DEFAULT_AMQP_PORTS}, {*PLUGIN_PORTS, *DEFAULT_MANAGEMENT_PORTS}
        found = [
            _Server(host, host, int(port), "")
            for file in (() if proxy.sections else proxy.files)
            for host, port in _NGINX_SERVER.findall(file.text)
            if int(port) in amqp
        ]
        for section in (one for one in find_amqp_sections(proxy.sections, amqp) if not one.is_disabled):
            here = [
                _Server(server.words[1], host, int(port) if port.isdecimal() else ports[0], section.name)
                for server in section.servers
                for host, port in [split_address(server.address)]
                if host and server.words[0] == "server"
            ]
            is_link = len(here) == 1 and here[0].host.startswith(LOOPBACK)  # to another section of this HAProxy
            has_other_use = section.is_http or is_link
            found += [one for one in here if one.port in amqp or not (has_other_use or one.port in others)]
        return [replace(one, host=proxy.hostname) if one.host.startswith(LOOPBACK) else one for one in found]

    def _match_servers(self, servers: Sequence[_Server], *, is_complete: bool) -> None:
        """Find each server's broker. One that contradicts the other files gets none, so that the run shows the mistake."""
        matched = {broker for server in servers if (broker := self._match_server(server))}
        left = {server.host: server for server in servers if not self._find_broker(server.host)}
        has_address = any(is_ipv4(self.addresses.get(host, host)) for host in left)
        free = [b for b in self.brokers if b not in matched and not (b.address if has_address else matched)]
        for host, server in left.items():
            if self._match_server(server):
                continue
            if free and (has_address or len(left) == len(self.brokers)):
                self._pair(free.pop(0), host, "the proxy's servers")
            elif is_complete or self._find_broker(server.label):
                self.notes.assume(f"The proxy's server {host} is none of the brokers, so nothing answers there.")
            else:
                label = server.label.partition(".")[0].replace("_", "-")
                is_usable = is_ipv4(host) and label[:1].isalpha() and not self._find_broker(label)
                broker = self._add_broker(label if is_usable and host not in self._places else host)
                broker.aliases.append(host)
                self._claim(broker, [host], self.brokers)

    def _match_server(self, server: _Server) -> Member | None:
        """Return the broker with the server's address or name, or else with its label, and tell it what is new."""
        address, broker = self.addresses.get(server.host, server.host), self._find_broker(server.host)
        if broker is None and (labelled := self._find_broker(server.label)):
            broker = None if labelled.address and is_ipv4(address) else labelled
        if broker is not None:
            broker.aliases.append(server.host)
            self._claim(broker, [address], self.brokers)
        return broker

    def _check_ports(self, servers: Sequence[_Server]) -> None:
        for broker in self.brokers:
            own = [server for server in servers if self._find_broker(server.host) is broker]
            ports = sorted({server.port for server in own})
            got = f"{broker.name} on port {' and '.join(map(str, ports))}"
            if len({(one.backend, one.port) for one in own}) > len({one.backend for one in own}) and own[0].backend:
                remedy = "test the files of a deployment that has a host for each broker"
                self.problems.add(UserInputError("AMQP servers", got, "one broker on each host", remedy), decisive=True)
            elif ports and DEFAULT_AMQP_PORTS[0] not in ports and not read_settings(broker.files).files:
                expected = "port 5672, because the folder has no RabbitMQ settings for this broker"
                self.problems.add(UserInputError("AMQP server", got, expected, "add the broker's rabbitmq.conf"))
