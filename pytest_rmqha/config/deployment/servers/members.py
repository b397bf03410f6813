"""Works out which brokers and proxies a folder of server files describes, and what they are called."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.deployment.discovery import HOST_NAME, find_peers, uses_node_list
from pytest_rmqha.config.deployment.listing import read_head
from pytest_rmqha.config.deployment.network import is_host_address, list_sources, read_instances
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.deployment.servers.files import HostFiles
from pytest_rmqha.config.deployment.servers.layout import (
    BROKER_KINDS,
    HAPROXY_CFG,
    KEEPALIVED_CONF,
    NGINX_CONF,
    Layout,
    is_backup,
)
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, DEFAULT_MANAGEMENT_PORTS, FAMILY, NO_TCP_PORT
from pytest_rmqha.config.haproxy.parser import Section, find_amqp_sections, find_unused_backends, read_sections
from pytest_rmqha.config.keepalived.parser import Statement
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.lint.peers import NODES
from pytest_rmqha.config.rabbitmq.broker_environment import YES, get_variable
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, PLUGIN_PORTS, amqp_ports, management_ports, plugin_ports
from pytest_rmqha.config.source.config_file import MemberFiles, find_file, find_haproxy_config
from pytest_rmqha.errors import UserInputError

_NGINX_SERVER = re.compile(r"#.*|\b(?:server|proxy_pass)\s+([\w.-]+):(\d+)")
_HAPROXY_SERVER = re.compile(r"^[ \t]*server[ \t]+\S+[ \t]+\S", re.MULTILINE)
"""Matches ``server mq1 198.18.0.1:5672``."""
DOMAIN = "example.org"
_ONE_EACH = ("one broker on each host", "test the files of a deployment that has a host for each broker")


@dataclass(eq=False)
class DraftMember:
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

    def list_servers(self, section: Section, default_port: int) -> list[_Server]:
        """Return the TCP servers of a section. An address that is not understood is kept whole, as the host."""
        haproxy, found = find_haproxy_config(self.files), []
        for server in (
            one for one in section.servers if one.words[0] == "server" and not one.address.startswith((":", "[::1]"))
        ):
            if haproxy and not NO_TCP_PORT.match(server.address):
                host, port = split_address(server.address)
                host = host if host and ":" not in port else f"'{server.address}'"
                port = port.rpartition(":")[2]
                where = haproxy.where(next(line for line, _, words in section.lines if words is server.words))
                number, is_off = int(port) if port.isdecimal() else default_port, "disabled" in server.options
                found.append(_Server(server.words[1], host, number, section.name, where, is_off))
        return found

    @cached_property
    def statements(self) -> list[Statement]:
        return read_instances(self.files, self.files.host)


@dataclass(frozen=True)
class _Server:
    label: str
    host: str
    port: int
    backend: str
    where: str
    is_disabled: bool = False


def split_address(address: str) -> tuple[str, str]:
    """Return the host and the port of an HAProxy address. The host is empty unless it is a name or an IPv4 address."""
    host, _, port = FAMILY.sub("", address).partition(":")
    return host if HOST_NAME.fullmatch(host) and not NO_TCP_PORT.match(address) else "", port


class Members:
    """The brokers and proxies of a folder. ``addresses`` maps the names in all hosts files to their addresses."""

    def __init__(self, layout: Layout, overrides: Overrides, problems: Problems, notes: Notes) -> None:
        self.layout, self.overrides, self.problems, self.notes = layout, overrides, problems, notes
        self.used: set[Path] = set()
        self.addresses: dict[str, str] = {}
        self.brokers: list[DraftMember] = []
        self.proxies: list[DraftMember] = []
        self._left_out = {*layout.hosts}
        self._places = {name: place for name, place in layout.hosts.items() if overrides.roles.get(name) != "ignore"}
        for name in ("", *self._places):
            self._read_hosts_file(HostFiles(layout, name, self.used))
        self._find_proxies()
        self._find_brokers()
        self._qualify_names()

    def find_stated_address(self, member: DraftMember) -> str:
        given = (host.address for name, host in self.overrides.hosts.items() if member.is_called(name))
        return next(filter(is_host_address, given), "")

    def is_left_out(self, name: str) -> bool:
        """Return whether an ignored name is that of a host, or of files and folders that nothing reads."""
        files = self.layout.listing.files.items()
        named = [path for key, path in files if f"/{name}/" in f"/{key}/" or key.startswith(f"{name}.")]
        return name in self._left_out or (bool(named) and self.used.isdisjoint(named))

    def _leave_out(self, member: DraftMember) -> bool:
        names = {*filter(member.is_called, self._list_named("ignore"))}
        self._left_out |= names
        return bool(names)

    def _read_hosts_file(self, tree: HostFiles) -> None:
        file = tree.read_system_file("/etc/hosts")
        for words in (line.partition("#")[0].split() for line in (file.lines if file else ())):
            if words and is_host_address(words[0]):
                self.addresses = dict.fromkeys(words[1:], words[0]) | self.addresses

    def _create(self, name: str, role: str) -> DraftMember:
        tree = HostFiles(self.layout, name, self.used)
        stated = tree.read_system_file("/etc/hostname") if name in self._places else None
        hostname = next((n for _, line in (stated.bare_lines if stated else ()) for n in line.split()), name)
        hostname = hostname if HOST_NAME.fullmatch(hostname) and not hostname.startswith("localhost") else name
        hostname = f"host-{hostname.replace('.', '-')}" if is_ipv4(hostname) else hostname
        hostname = re.sub(r"[^A-Za-z0-9_.-]+", "-", hostname).strip("-_.") or "host"
        variables = tree.read_haproxy_variables() if role == "balancer" else {}
        member = DraftMember(name, tree, tree.select(role, hostname, variables), hostname, variables=variables)
        listed = (address for known, address in self.addresses.items() if member.is_called(known))
        exact = (self.addresses.get(known, "") for known in member.names)
        member.address = next(filter(is_host_address, (self.find_stated_address(member), name, *exact, *listed)), "")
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
                if not self._leave_out(proxy):
                    self._reject_unread_servers(proxy)
                if proxy.statements:
                    got = "keepalived on a host without a haproxy.cfg that has servers"
                    remedy = (
                        "add the hosts' haproxy.cfg; to test the brokers without the VIP, leave keepalived.conf out"
                    )
                    expected = "keepalived beside HAProxy, the only use of it that can be tested"
                    self.problems.add(UserInputError("proxy", got, expected, remedy), decisive=True)
                    continue
                proxy = DraftMember(name, proxy.tree, proxy.tree.select_nginx(), proxy.hostname, address=proxy.address)
            self.proxies += [proxy] if proxy.files and not self._leave_out(proxy) else []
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

    def _reject_unread_servers(self, proxy: DraftMember) -> None:
        """Raise UserInputError if the servers are in further files, which only HAProxy's command line would name."""
        main = find_file(proxy.files, HAPROXY_CFG)
        if main is None:
            return
        folder = main.origin.parent
        unread = []
        for name, path in self.layout.listing.files.items():
            is_beside = folder in (path.parent, path.parent.parent)
            is_fragment = path.suffix == ".cfg" and path.name != HAPROXY_CFG
            is_old = is_backup(path.stem) or is_backup(str(Path(name).parent).removesuffix(".d"))
            if is_beside and is_fragment and not is_old and _HAPROXY_SERVER.search(read_head(path)):
                unread.append(name)
        if unread:
            drop_ins = os.path.relpath(folder / "conf.d", self.layout.listing.folder)
            got = f"none in {HAPROXY_CFG}, but some in {format_list(unread)}"
            expected = f"servers in {HAPROXY_CFG} or conf.d/*.cfg, which are the files that a run loads"
            remedy = (
                f"if HAProxy loads these files, move or link them into {drop_ins}. To test without this proxy, state "
                f"'roles: {{{proxy.name}: ignore}}' in {FILE_NAME}"
            )
            raise UserInputError("HAProxy's servers", got, expected, remedy)

    @staticmethod
    def _claim(member: DraftMember, addresses: Sequence[str], others: Sequence[DraftMember]) -> None:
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
        others = self._list_other_servers({*DEFAULT_MANAGEMENT_PORTS})
        if not (peers or servers or others or folders):
            others = self._list_other_servers({*management_ports(samples), *plugin_ports(samples)})
        named = [*peers, *(name for server in (*servers, *others) for name in (server.label, server.host))]
        is_anonymous = len(folders) == 1 and not any(map(self.brokers[0].is_called, named))
        if is_anonymous and max(len(peers), len({server.host for server in servers or others})) > 1:
            self.notes.assume(f"All brokers use the RabbitMQ files of {folders[0]}, which names none of them.")
            place = self._places[folders[0]]
            self.layout.shared.main |= {kind: path for kind, path in place.main.items() if kind in BROKER_KINDS}
            self.layout.shared.roots += place.roots
            self.layout.hosts[folders[0]].roots = []
            self.brokers = [self._add_broker(name) for name in self._list_named("broker")]
        self._match_peers(peers)
        self._match_servers(servers, others, is_complete=len(peers) > 1)
        self._match_servers(others, [], is_complete=len(peers) > 1 or bool(servers))
        self._check_servers([*servers, *others])
        self._check_peers(samples)
        self.brokers = [broker for broker in self.brokers if not self._leave_out(broker)]
        self._check_ports(servers, is_amqp=True)
        self._check_ports(others, is_amqp=False)
        clusters = {name: {self._find_broker(one.host) for one in own} - {None} for name, own in behind.items()}
        for (one, first), (other, second) in itertools.combinations(clusters.items(), 2):
            if not peers and min(len(first), len(second)) > 1 and first.isdisjoint(second):
                got, remedy = f"{one} and {other}, which have no broker in common", "name the folder of one environment"
                self.problems.add(UserInputError("proxies", got, "one cluster", remedy), decisive=True)

    def _check_peers(self, samples: Sequence[MemberFiles]) -> None:
        """Report the nodes of peer discovery that got no broker of their own."""
        for values in (read_settings(files).values for files in samples if uses_node_list(files)):
            nodes: dict[DraftMember | None, str] = {}
            for setting in (one for key, one in values.items() if key.startswith(NODES)):
                node, what = setting.value.strip("\"'"), f"peer in {setting.file.where(setting.line)}"
                name, _, host = node.partition("@")
                if not HOST_NAME.fullmatch(host):
                    self.problems.add(
                        UserInputError(what, node, "NAME@HOST", "write the node's name, as in rabbit@mq1")
                    )
                elif nodes.setdefault(self._find_broker(host), name) != name:
                    self.problems.add(UserInputError(what, f"{node}, a second node on its host", *_ONE_EACH))

    def _qualify_names(self) -> None:
        """Add a domain where long node names need one. On a server, Erlang gets it from the resolver."""
        for broker in self.brokers:
            node, is_long = (get_variable(name, broker.files, {})[0] for name in ("NODENAME", "USE_LONGNAME"))
            is_fixed = "@" in node or any("." not in peer for peer in find_peers(broker.files))
            if is_long.strip().lower() in YES and "." not in broker.hostname and not is_fixed:
                known = (name for name in (*broker.names, *self.addresses) if name.startswith(f"{broker.hostname}."))
                stated = next(known, "")
                broker.hostname = stated or f"{broker.hostname}.{DOMAIN}"
                if not stated:
                    self.notes.assume(f"Node names are long and no file states a domain, so it is {DOMAIN}.")

    def _add_broker(self, name: str) -> DraftMember:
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

    def _find_broker(self, name: str) -> DraftMember | None:
        known = (name, self.addresses.get(name, name))
        return next((broker for one in known for broker in self.brokers if broker.is_called(one)), None)

    def _match_peers(self, peers: Sequence[str]) -> None:
        if len(peers) == len(self.brokers) and peers and not any(map(self._find_broker, peers)):
            for broker, peer in zip(self.brokers, sorted(peers), strict=True):
                self._pair(broker, peer, "peer discovery")
        absent = [peer for peer in peers if not self._find_broker(peer) and peer not in self.overrides.roles]
        listed = {*map(self._find_broker, peers)}
        unlisted = [b.name for b in self.brokers if b not in listed and b.name not in self.overrides.roles]
        if absent and unlisted:
            got = f"{', '.join(absent)} without a sub-folder, and the sub-folder {', '.join(unlisted)} without a node"
            remedy = f"correct the nodes, or rename each sub-folder after its host ({unlisted[0]} to {absent[0]})"
            self.problems.add(UserInputError("peer discovery", got, "the same hosts in both", remedy))
        for peer in peers:
            broker = self._find_broker(peer) or self._add_broker(peer)
            broker.aliases.append(peer)
            is_stated = broker.name in self._places and broker.tree.read_system_file("/etc/hostname")
            is_longer = peer.startswith(f"{broker.hostname}.")
            if not is_ipv4(peer) and (is_longer or not (is_stated or broker.hostname.startswith(f"{peer}."))):
                broker.hostname = peer

    def _pair(self, broker: DraftMember, host: str, source: str) -> None:
        self.notes.assume(f"{host} in {source} is the broker {broker.name}; they were matched by their order.")
        broker.aliases.append(host)
        self._claim(broker, [self.addresses.get(host, host)], self.brokers)

    @staticmethod
    def _list_servers(proxy: DraftMember, ports: Sequence[int]) -> list[_Server]:
        """Return the servers to which a proxy sends AMQP."""
        amqp, others = {*ports, *DEFAULT_AMQP_PORTS}, {*PLUGIN_PORTS, *DEFAULT_MANAGEMENT_PORTS}
        found = [
            _Server(host, host, int(port), "", str(file.origin))
            for file in (() if proxy.sections else proxy.files)
            for host, port in _NGINX_SERVER.findall(file.text)
            if host and int(port) in amqp
        ]
        for section in (one for one in find_amqp_sections(proxy.sections, amqp) if not one.is_disabled):
            here = proxy.list_servers(section, ports[0])
            is_link = len(here) == 1 and here[0].host.startswith(LOOPBACK)  # to another section of this HAProxy
            has_other_use = section.is_http or is_link
            found += [one for one in here if one.port in amqp or not (has_other_use or one.port in others)]
        return [replace(one, host=proxy.hostname) if one.host.startswith(LOOPBACK) else one for one in found]

    def _list_other_servers(self, ports: Collection[int]) -> list[_Server]:
        """Return the servers of the backends that lead to one of the brokers' other ports."""
        found = []
        for proxy in self.proxies:
            idle = find_unused_backends(proxy.sections)
            for section in (one for one in proxy.sections if one not in idle and not one.is_disabled):
                here = [one for one in proxy.list_servers(section, 0) if not one.host.startswith(LOOPBACK)]
                found += here if any(one.port in ports for one in here) else []
        return found

    def _check_servers(self, servers: Sequence[_Server]) -> None:
        """Report the servers that got no broker, unless they are ignored or disabled."""
        strangers: dict[str, str] = {}
        for server in (one for one in servers if not self._find_broker(one.host)):
            names = {server.host, server.label} & {*self._list_named("ignore")}
            if names or server.is_disabled:
                self._left_out |= names
                self.notes.assume(f"The proxy's server {server.host} is none of the brokers, so nothing answers there.")
            elif HOST_NAME.fullmatch(server.host):
                strangers.setdefault(server.host, f"{server.host} ({server.where})")
            else:
                remedy = "write the broker's name or address, or set the variables in the host's etc/default/haproxy"
                self.problems.add(UserInputError(f"server in {server.where}", server.host, "a name or IPv4", remedy))
        if strangers:
            expected = f"the brokers {', '.join(f'{one.name} {one.address}'.strip() for one in self.brokers)}"
            roles = ", ".join(f"{host}: broker" for host in strangers)
            remedy = (
                f"correct each server, or add it to the cluster in {FILE_NAME}, with roles: {{{roles}}}. "
                "With the role ignore, nothing answers there"
            )
            self.problems.add(UserInputError("the proxy's servers", ", ".join(strangers.values()), expected, remedy))

    def _match_servers(self, servers: Sequence[_Server], others: Sequence[_Server], *, is_complete: bool) -> None:
        """Find each server's broker. One that contradicts the other files gets none."""
        servers = [server for server in servers if HOST_NAME.fullmatch(server.host)]
        matched = {broker for server in servers if (broker := self._match_server(server))}
        left = {server.host: server for server in servers if not self._find_broker(server.host)}
        has_address = any(is_ipv4(self.addresses.get(host, host)) for host in left)
        free = [b for b in self.brokers if b not in matched and not (b.address if has_address else matched)]
        if len(free) != len(left):  # one that only another backend names is a further broker
            free = [b for b in free if b.name in self._places or all(b.name != one.host for one in others)]
        for host, server in left.items():
            if self._match_server(server):
                continue
            if free and (has_address or len(left) == len(self.brokers)):
                self._pair(free.pop(0), host, "the proxy's servers")
            elif not is_complete and not self._find_broker(server.label):
                label = server.label.partition(".")[0].replace("_", "-")
                is_usable = is_ipv4(host) and label[:1].isalpha() and not self._find_broker(label)
                broker = self._add_broker(label if is_usable and host not in self._places else host)
                broker.aliases.append(host)
                self._claim(broker, [host], self.brokers)

    def _match_server(self, server: _Server) -> DraftMember | None:
        """Return the broker with the server's address or name, or else with its label, and tell it what is new."""
        address, broker = self.addresses.get(server.host, server.host), self._find_broker(server.host)
        if broker is None and (labelled := self._find_broker(server.label)):
            broker = None if labelled.address and is_ipv4(address) else labelled
        if broker is not None:
            broker.aliases.append(server.host)
            self._claim(broker, [address], self.brokers)
        return broker

    def _check_ports(self, servers: Sequence[_Server], *, is_amqp: bool) -> None:
        for broker in self.brokers:
            own = [server for server in servers if self._find_broker(server.host) is broker]
            ports = sorted({server.port for server in own})
            got = f"{broker.name} on port {' and '.join(map(str, ports))}"
            if len({(one.backend, one.port) for one in own}) > len({one.backend for one in own}) and own[0].backend:
                self.problems.add(UserInputError(f"{'AMQP ' * is_amqp}servers", got, *_ONE_EACH), decisive=True)
            elif is_amqp and ports and DEFAULT_AMQP_PORTS[0] not in ports and not read_settings(broker.files).files:
                expected = "port 5672, because the folder has no RabbitMQ settings for this broker"
                self.problems.add(UserInputError("AMQP server", got, expected, "add the broker's rabbitmq.conf"))
