"""Derives the VIP, the subnets and each host's address and interface from the members' files."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pytest_rmqha.config.deployment.network import (
    DEFAULT_INTERFACE,
    AddressPool,
    find_interface,
    is_host_address,
    list_vips,
)
from pytest_rmqha.config.deployment.overrides import FILE_NAME, HostOverride
from pytest_rmqha.config.deployment.servers.files import NONLOCAL_BIND
from pytest_rmqha.config.deployment.servers.members import DraftMember, Members, split_address
from pytest_rmqha.config.haproxy.binds import DEFAULT_AMQP_PORTS, read_binds
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, amqp_ports
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import HostSpec, ServiceEndpoint

NOWHERE = "198.19.255.254"
"""The address of the servers that a proxy names but that are not part of the stack."""
_LOCALHOST = "127.0.0.1 localhost\n"


class ServerNetwork:
    """The network of the members. Creating it gives each of them an address."""

    def __init__(self, members: Members) -> None:
        self.members, self.problems, self.notes = members, members.problems, members.notes
        self.everyone = [*members.brokers, *members.proxies]
        for member in self.everyone:  # it may have got further names since it was created
            member.address = member.address or members.find_stated_address(member)
        self._vips = list_vips(one for proxy in members.proxies for one in proxy.statements)
        self.vip = self._choose_vip()
        self._locate_proxies()
        known = filter(is_host_address, (self.vip or "", *(member.address for member in self.everyone), *self._vips))
        reserved = (*members.addresses.values(), *self._list_mentioned_addresses())
        self.pool = AddressPool({address: self._vips.get(address) for address in known}, reserved)
        self.gateway = self.pool.take(1)
        self._allocate()

    def _list_bound(self, proxy: DraftMember, *, only_amqp: bool = False) -> list[str]:
        ways = [ServiceEndpoint(port) for port in amqp_ports(broker.files for broker in self.members.brokers)]
        binds = read_binds(proxy.files, proxy.files.environment)
        hosts = (one.host for one in binds if not only_amqp or one.find_route(ways, DEFAULT_AMQP_PORTS))
        return [self.members.addresses.get(host, host) for host in hosts]

    def _choose_vip(self) -> str | None:
        stated, usable = self.members.overrides.vip, [vip for vip in self._vips if is_host_address(vip)]
        if stated and stated not in usable:
            expected = f"an address that keepalived manages ({', '.join(usable) or 'there is none'})"
            what = f"vip in {self.members.overrides.locate('vip')}"
            self.problems.add(UserInputError(what, stated, expected, "correct it, or remove it"))
        elif not usable and any(proxy.statements for proxy in self.members.proxies):
            got, remedy = ", ".join(self._vips) or "none", "write the address that the servers use"
            self.problems.add(UserInputError("virtual_ipaddress in keepalived.conf", got, "an IPv4 address", remedy))
        bound = {host for proxy in self.members.proxies for host in self._list_bound(proxy, only_amqp=True)}
        candidates = [stated] if stated in usable else [vip for vip in usable if vip in bound] or usable
        if len(candidates) > 1:
            others = ", ".join(candidates[1:])
            self.notes.assume(f"Clients use the VIP {candidates[0]}, not {others}; vip in {FILE_NAME} chooses.")
        return next(iter(candidates), None)

    def _list_peers(self, proxy: DraftMember) -> list[str]:
        return [one.words[0] for one in proxy.statements if one.block[1:] == ("unicast_peer",)]

    def _locate_proxies(self) -> None:
        """Take a proxy's address from its broker, from what only its partners name as a peer, or from what only it binds."""
        proxies = self.members.proxies
        for proxy in proxies:
            beside = next((broker for broker in self.members.brokers if any(map(broker.is_called, proxy.names))), None)
            others = [other for other in proxies if other is not proxy]
            peers = [peer for other in others for peer in self._list_peers(other)]
            foreign = {*self._vips, *(a for other in others for a in (other.address, *self._list_bound(other)))}
            bound = [host for host in self._list_bound(proxy) if host not in foreign]
            clues = [beside.address if beside else "", proxy.address]
            clues += [peer for peer in peers if peer not in self._list_peers(proxy)]
            clues += bound if self._vips else [*self._list_bound(proxy, only_amqp=True), *bound]
            clues += [peer for peer in peers if peer in self._list_peers(proxy) and len({*peers}) == len(proxies)]
            taken = {other.address for other in others}
            proxy.address = next((one for one in clues if is_host_address(one) and one not in taken), proxy.address)
            if beside is not None:
                beside.address = proxy.address

    def _list_mentioned_addresses(self) -> Iterator[str]:
        for proxy in self.members.proxies:
            yield from (*self._list_peers(proxy), *self._list_bound(proxy))
            yield from (split_address(one.address)[0] for section in proxy.sections for one in section.servers)

    def _allocate(self) -> None:
        assumed = []
        for member in self.everyone:
            if not member.address:
                address = self.pool.take()
                assumed.append(f"{member.hostname} {address}")
                for other in self.everyone:
                    if other is member or (not other.address and other.name == member.name):
                        other.address = address
        if assumed:
            self.notes.assume(f"No file states these addresses, so they were chosen: {', '.join(assumed)}.")

    def build_hosts(self) -> tuple[HostSpec, ...]:
        """Return one host per address. It has the name of its broker, if it has one."""
        for group in (self.members.brokers, self.members.proxies):
            for address in {one.address for one in group}:
                if len(names := [one.name for one in group if one.address == address]) > 1:
                    remedy = f"state their addresses under hosts in {FILE_NAME}"
                    self.problems.add(UserInputError(f"address of {' and '.join(names)}", address, "one each", remedy))
        addresses = dict.fromkeys(member.address for member in self.everyone)
        strangers = {proxy: self._name_servers(proxy) for proxy in self.members.proxies}
        groups = ([one for one in self.everyone if one.address == address] for address in addresses)
        return tuple(self._build_host(group, strangers.get(group[-1], [])) for group in groups)

    def _name_servers(self, proxy: DraftMember) -> list[str]:
        """Add the names that HAProxy uses for members as aliases, and return the others, which it must resolve to start."""
        lines = [words for section in proxy.sections for _, _, words in section.lines]
        named = [w[2] for w in lines if w[2:] and w[0] in ("server", "peer", "mailer")]
        named += [
            w[1] for w in lines if w[1:] and w[0] in ("log", "bind") and w[1] not in ("global", "stdout", "stderr")
        ]
        strangers = []
        for host in dict.fromkeys(split_address(address)[0] for address in named):
            if member := next((one for one in self.everyone if one.is_called(host)), None):
                member.aliases.append(host)
            elif host and not is_ipv4(host) and not host.startswith(LOOPBACK):
                strangers.append(host)
        return strangers

    def _build_host(self, group: Sequence[DraftMember], strangers: Sequence[str]) -> HostSpec:
        first, last = group[0], group[-1]
        file = last.tree.read_system_file("/etc/hosts") or first.tree.read_system_file("/etc/hosts")
        text = "".join(f"{line}\n" for line in file.lines) if file else ""
        bound = self._list_bound(last)
        for name in (name for name in strangers if name not in text.split()):
            address = self.members.addresses.get(name) or ((self.vip or last.address) if name in bound else NOWHERE)
            text = f"{text or _LOCALHOST}{address} {name}\n"
            if address == NOWHERE:
                self.notes.substitute(f"{name} is not part of the stack; its name leads nowhere.")
        nonlocal_bind = last.tree.read_nonlocal_bind()
        if nonlocal_bind is None and (
            not self._vips.keys().isdisjoint(bound) or (self.vip and {*strangers} & {*bound})
        ):
            nonlocal_bind = "1"
            self.notes.assume(f"{NONLOCAL_BIND} is 1, because HAProxy binds the VIP and there is no sysctl file.")
        names = dict.fromkeys(name for member in group for name in member.names if " " not in name)
        aliases = tuple(name for name in names if name != first.hostname and name.isascii())
        sysctls = ((NONLOCAL_BIND, nonlocal_bind),) if nonlocal_bind else ()
        return HostSpec(first.hostname, first.address, self._find_interface(group), aliases, text, sysctls)

    def _find_interface(self, group: Sequence[DraftMember]) -> str:
        given = (host for name, host in self.members.overrides.hosts.items() if any(m.is_called(name) for m in group))
        with self.problems.collecting():
            return find_interface(group[-1].name, next(given, HostOverride()).interface, group[-1].statements)
        return DEFAULT_INTERFACE
