"""Derives the VIP, the subnets and each host's address and interface from the members' files."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from pytest_rmqha.config.deployment.network import (
    DEFAULT_INTERFACE,
    GATEWAY_OCTET,
    AddressPool,
    find_interface,
    is_host_address,
    is_in_block,
    list_vips,
)
from pytest_rmqha.config.deployment.overrides import FILE_NAME
from pytest_rmqha.config.deployment.servers.files import NONLOCAL_BIND, read_nonlocal_bind
from pytest_rmqha.config.deployment.servers.members import DraftMember, Members, choose_address, find_member
from pytest_rmqha.config.deployment.servers.upstreams import split_address
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, read_binds
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import HostSpec

NOWHERE = "198.19.255.254"
"""The address of the servers that a proxy names but that are not part of the stack."""
_DEFAULT_HOSTS_FILE = "127.0.0.1 localhost\n"


class ServerNetwork:
    """The network of the members. Creating it gives each of them an address."""

    def __init__(self, members: Members) -> None:
        self.members = members
        self.problems = members.problems
        self.notes = members.notes
        for member in members.everyone:
            if not member.address:  # it may have got further names since it was created
                member.address = members.find_stated_address(member)

        self._vips: dict[str, int | None] = {}  # with their prefix lengths
        for proxy in members.proxies:
            self._vips.update(list_vips(proxy.vrrp_statements))
        self.vip = self._choose_vip()

        for proxy in members.proxies:
            self._assign_proxy_address(proxy)
        self.pool = self._create_pool()
        self.gateway = self.pool.take(GATEWAY_OCTET)
        self._allocate_missing_addresses()

    def _list_bound_hosts(self, proxy: DraftMember, *, only_amqp: bool = False) -> list[str]:
        """Return the addresses that HAProxy binds, and the names that it binds and no hosts file resolves."""
        listeners = self.members.list_amqp_listeners()
        binds = list(read_binds(proxy.files, proxy.files.environment))
        if only_amqp:
            binds = [bind for bind in binds if bind.find_route(listeners, DEFAULT_AMQP_PORTS)]
        return [self.members.resolve(bind.host) for bind in binds]

    def _choose_vip(self) -> str | None:
        """Return the stated VIP, or else the first one on which HAProxy accepts AMQP, or else the first one."""
        usable_vips = [vip for vip in self._vips if is_host_address(vip)]
        self._check_vips(usable_vips)
        amqp_addresses = set()
        for proxy in self.members.proxies:
            amqp_addresses.update(self._list_bound_hosts(proxy, only_amqp=True))

        if not usable_vips:
            return None
        if self.members.overrides.vip in usable_vips:
            return self.members.overrides.vip
        amqp_vips = [vip for vip in usable_vips if vip in amqp_addresses]
        chosen, *others = amqp_vips or usable_vips
        if others:
            self.notes.assume(f"Clients use the VIP {chosen}, not {', '.join(others)}; vip in {FILE_NAME} chooses.")
        return chosen

    def _check_vips(self, usable_vips: Sequence[str]) -> None:
        overrides = self.members.overrides
        if overrides.vip and overrides.vip not in usable_vips:
            what = f"vip in {overrides.locate('vip')}"
            choices = ", ".join(usable_vips) or "there is none"
            expected = f"an address that keepalived manages ({choices})"
            self.problems.add(UserInputError(what, overrides.vip, expected, "correct it, or remove it"))
        elif not usable_vips and any(proxy.vrrp_statements for proxy in self.members.proxies):
            got = ", ".join(self._vips) or "none"
            remedy = "write the address that the servers use"
            self.problems.add(UserInputError("virtual_ipaddress in keepalived.conf", got, "an IPv4 address", remedy))

    def _assign_proxy_address(self, proxy: DraftMember) -> None:
        """Give a proxy the best address that no other proxy has. A broker on its host gets the same one."""
        partners = [other for other in self.members.proxies if other is not proxy]
        broker = self._find_broker_beside(proxy)
        candidates = [broker.address] if broker else []
        candidates.append(proxy.address)
        candidates += self._infer_addresses(proxy, partners)

        if address := choose_address(candidates, taken={partner.address for partner in partners}):
            proxy.address = address
        if broker:
            broker.address = proxy.address

    def _find_broker_beside(self, proxy: DraftMember) -> DraftMember | None:
        for broker in self.members.brokers:
            if any(broker.is_called(name) for name in proxy.names):
                return broker
        return None

    def _infer_addresses(self, proxy: DraftMember, partners: Sequence[DraftMember]) -> list[str]:
        """Return the addresses that the proxies' files suggest for one of them, the most likely one first."""
        own_peers = _list_unicast_peers(proxy)
        partners_peers = [peer for partner in partners for peer in _list_unicast_peers(partner)]

        # A host is normally a peer of its partners, but not of itself.
        addresses = [peer for peer in partners_peers if peer not in own_peers]

        if not self._vips:  # then it can only accept clients on its own address
            addresses += self._list_bound_hosts(proxy, only_amqp=True)
        addresses += self._list_exclusive_binds(proxy, partners)

        files_list_every_host = len(set(partners_peers)) == len(self.members.proxies)
        if files_list_every_host:  # then a host is among its own peers after all
            addresses += [peer for peer in partners_peers if peer in own_peers]
        return addresses

    def _list_exclusive_binds(self, proxy: DraftMember, partners: Sequence[DraftMember]) -> list[str]:
        """Return the addresses that only this proxy binds, for example for its statistics page."""
        foreign_addresses = set(self._vips)
        for partner in partners:
            foreign_addresses.add(partner.address)
            foreign_addresses.update(self._list_bound_hosts(partner))
        return [address for address in self._list_bound_hosts(proxy) if address not in foreign_addresses]

    def _create_pool(self) -> AddressPool:
        """Return a pool around the known addresses, which avoids every address that a file mentions."""
        known = [self.vip] if self.vip else []
        known += [member.address for member in self.members.everyone]
        known.extend(self._vips)
        prefix_lengths = {address: self._vips.get(address) for address in known if is_host_address(address)}

        mentioned = list(self.members.addresses.values())
        for proxy in self.members.proxies:
            mentioned += _list_unicast_peers(proxy)
            mentioned += self._list_bound_hosts(proxy)
            for section in proxy.sections:
                mentioned += [_get_host(server.address) for server in section.servers]
        return AddressPool(prefix_lengths, mentioned)

    def _allocate_missing_addresses(self) -> None:
        address_by_name: dict[str, str] = {}  # a broker and a proxy of the same name share a host
        choices = []
        for member in self.members.everyone:
            if member.address:
                continue
            if member.name not in address_by_name:
                address_by_name[member.name] = self.pool.take()
                choices.append(f"{member.hostname} {address_by_name[member.name]}")
            member.address = address_by_name[member.name]
        if choices:
            self.notes.assume(f"No file states these addresses, so they were chosen: {', '.join(choices)}.")

    def build_hosts(self) -> tuple[HostSpec, ...]:
        """Return one host per address. It has the name of its broker, if it has one."""
        self._report_shared_addresses(self.members.brokers)
        self._report_shared_addresses(self.members.proxies)
        unknown_names = {}
        for proxy in self.members.proxies:
            unknown_names[proxy] = self._add_aliases(proxy)

        residents_by_address = defaultdict(list)
        for member in self.members.everyone:
            residents_by_address[member.address].append(member)
        return tuple(self._build_host(residents, unknown_names) for residents in residents_by_address.values())

    def _report_shared_addresses(self, group: Sequence[DraftMember]) -> None:
        for address in {member.address for member in group}:
            names = [member.name for member in group if member.address == address]
            if len(names) > 1:
                remedy = f"state their addresses under hosts in {FILE_NAME}"
                self.problems.add(UserInputError(f"address of {' and '.join(names)}", address, "one each", remedy))

    def _add_aliases(self, proxy: DraftMember) -> list[str]:
        """Make the names in HAProxy's files aliases of their members, and return those that are no member's."""
        unknown_names = []
        for host in dict.fromkeys(_list_hosts_to_resolve(proxy)):
            if member := find_member(host, self.members.everyone):
                member.aliases.append(host)
            elif host and not is_ipv4(host) and not host.startswith(LOOPBACK):
                unknown_names.append(host)
        return unknown_names

    def _build_host(self, residents: Sequence[DraftMember], unknown_names: Mapping[DraftMember, list[str]]) -> HostSpec:
        """Return the host of the members at one address: a broker, a proxy, or a broker followed by a proxy.

        The broker gives the host its name, and the proxy its network settings. A lone member supplies both.
        """
        broker = residents[0]
        proxy = residents[-1]
        names_to_resolve = unknown_names.get(proxy, [])
        own_hosts_file = proxy.tree.read_system_file("/etc/hosts") or broker.tree.read_system_file("/etc/hosts")
        hosts_file = self._complete_hosts_file(own_hosts_file, proxy, names_to_resolve)
        nonlocal_bind = self._choose_nonlocal_bind(proxy, names_to_resolve)
        return HostSpec(
            name=broker.hostname,
            address=broker.address,
            interface=self._find_interface(proxy, residents),
            aliases=_list_aliases(residents, broker.hostname),
            hosts_file=hosts_file,
            sysctls=((NONLOCAL_BIND, nonlocal_bind),) if nonlocal_bind else (),
        )

    def _complete_hosts_file(self, file: ConfigFile | None, proxy: DraftMember, unknown_names: Sequence[str]) -> str:
        """Return the text of a hosts file that has all of these names, because HAProxy does not start otherwise."""
        text = "".join(f"{line}\n" for line in file.lines) if file else ""
        if unknown_names and not text:
            text = _DEFAULT_HOSTS_FILE
        for name in unknown_names:
            if name in text.split():
                continue
            address = self._resolve_unknown_name(name, proxy)
            text += f"{address} {name}\n"
            if address == NOWHERE:
                self.notes.substitute(f"{name} is not part of the stack; its name leads nowhere.")
        return text

    def _resolve_unknown_name(self, name: str, proxy: DraftMember) -> str:
        if name in self.members.addresses:  # another host's hosts file has it
            return self.members.addresses[name]
        if name in self._list_bound_hosts(proxy):  # as in "bind mq.example.org:5672"
            return self.vip or proxy.address
        return NOWHERE

    def _choose_nonlocal_bind(self, proxy: DraftMember, unknown_names: Sequence[str]) -> str | None:
        """Return the value of the sysctl, or None to leave it unset. It is guessed only without any sysctl file."""
        if sysctl_files := proxy.tree.read_sysctl_files():
            return read_nonlocal_bind(sysctl_files)

        possible_vips = set(self._vips)
        if self.vip:  # an unknown name that HAProxy binds is taken for the VIP's
            possible_vips.update(unknown_names)
        if possible_vips.isdisjoint(self._list_bound_hosts(proxy)):
            return None
        self.notes.assume(f"{NONLOCAL_BIND} is 1, because HAProxy binds the VIP and there is no sysctl file.")
        return "1"

    def _find_interface(self, proxy: DraftMember, residents: Sequence[DraftMember]) -> str:
        entries = [entry for name, entry in self.members.overrides.hosts.items() if find_member(name, residents)]
        stated = entries[0].interface if entries else ""
        try:
            return find_interface(proxy.name, stated, proxy.vrrp_statements)
        except UserInputError as error:
            self.problems.add(error)
            return DEFAULT_INTERFACE


def _list_aliases(residents: Sequence[DraftMember], hostname: str) -> tuple[str, ...]:
    """Return a host's further names, except those of folders such as ``node 1``, which are not valid in DNS."""
    names = dict.fromkeys(name for member in residents for name in member.names)
    valid_names = [name for name in names if name.isascii() and " " not in name]
    return tuple(name for name in valid_names if name != hostname)


def _list_unicast_peers(proxy: DraftMember) -> list[str]:
    return [statement.words[0] for statement in proxy.vrrp_statements if is_in_block(statement, "unicast_peer")]


def _list_hosts_to_resolve(proxy: DraftMember) -> list[str]:
    """Return the hosts that HAProxy resolves when it starts, those of its servers first."""
    server_addresses = []
    other_addresses = []
    for section in proxy.sections:
        for _, _, words in section.lines:
            match words:
                case ["server" | "peer" | "mailer", _label, address, *_]:
                    server_addresses.append(address)
                case ["log" | "bind", address, *_] if address not in ("global", "stdout", "stderr"):
                    other_addresses.append(address)
    return [_get_host(address) for address in server_addresses + other_addresses]


def _get_host(haproxy_address: str) -> str:
    host, _ = split_address(haproxy_address)
    return host
