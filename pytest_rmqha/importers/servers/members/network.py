"""Derives the VIP, the subnets and each member's address from a folder of server files.

The members are the brokers and the proxies. Their files run unchanged and may refer to addresses, so each member gets
the address of its server wherever the files reveal it. The others get free addresses nearby.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.haproxy.binds import read_binds
from pytest_rmqha.formats.haproxy.parser import DEFAULT_AMQP_PORTS
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.network import (
    GATEWAY_OCTET,
    AddressPool,
    find_vip_networks,
    is_host_address,
    list_vips,
    note_missing_routers,
    note_vip_networks,
)
from pytest_rmqha.importers.overrides import FILE_NAME
from pytest_rmqha.importers.servers.members.members import DraftMember, Members, choose_address
from pytest_rmqha.importers.servers.members.upstreams import split_address


@dataclass(frozen=True)
class ServerNetwork:
    """The network that joins the members."""

    vip: str | None
    """The virtual address that clients use."""
    all_vips: tuple[str, ...]
    """Every address that keepalived manages."""
    subnet: str
    gateway: str
    other_subnets: tuple[str, ...]
    stated_networks: tuple[IPv4Network, ...]


def assign_addresses(members: Members) -> ServerNetwork:
    """Set the address of each member, and return their network."""
    for member in members.everyone:
        if not member.address:  # it may have got further names since it was created
            member.address = members.find_stated_address(member)

    vips: dict[str, int | None] = {}  # with their prefix lengths
    for proxy in members.proxies:
        vips.update(list_vips(proxy.vrrp_statements))
    client_vip = _choose_vip(members, vips)
    for proxy in members.proxies:
        _assign_proxy_address(members, vips, proxy)

    statements = [statement for proxy in members.proxies for statement in proxy.vrrp_statements]
    vip_networks = find_vip_networks(statements)
    pool = _create_pool(members, vips, client_vip, vip_networks)
    gateway = pool.take(GATEWAY_OCTET)
    _allocate_missing_addresses(members, pool)
    if members.is_copy:
        _note_supplied_names(members)
        note_vip_networks(vip_networks, [proxy.address for proxy in members.proxies], members.notes)
        note_missing_routers(pool, [member.address for member in members.everyone], members.notes)
    return ServerNetwork(
        vip=client_vip,
        all_vips=tuple(vips),
        subnet=str(pool.subnet),
        gateway=gateway,
        other_subnets=pool.other_subnets,
        stated_networks=pool.networks,
    )


def _choose_vip(members: Members, vips: Collection[str]) -> str | None:
    """Return the stated VIP, or else the first one on which HAProxy accepts AMQP, or else the first one."""
    usable_vips = [vip for vip in vips if is_host_address(vip)]
    _check_vips(members, vips, usable_vips)
    amqp_addresses = set()
    for proxy in members.proxies:
        amqp_addresses.update(list_amqp_hosts(members, proxy))

    if not usable_vips:
        return None
    if members.overrides.vip in usable_vips:
        return members.overrides.vip
    amqp_vips = [vip for vip in usable_vips if vip in amqp_addresses]
    chosen, *others = amqp_vips or usable_vips
    if others:
        members.notes.assume(f"Clients use the VIP {chosen}, not {', '.join(others)}; vip in {FILE_NAME} chooses.")
    return chosen


def _check_vips(members: Members, vips: Collection[str], usable_vips: Sequence[str]) -> None:
    overrides = members.overrides
    if overrides.vip and overrides.vip not in usable_vips:
        what = f"vip in {overrides.locate('vip')}"
        choices = ", ".join(usable_vips) or "there is none"
        expected = f"an address that keepalived manages ({choices})"
        members.problems.add(UserInputError(what, overrides.vip, expected, "correct it, or remove it"))
    elif not usable_vips and any(proxy.vrrp_statements for proxy in members.proxies):
        got = ", ".join(vips) or "no address"
        remedy = "write the address that the servers use"
        members.problems.add(UserInputError("virtual_ipaddress in keepalived.conf", got, "an IPv4 address", remedy))


def _assign_proxy_address(members: Members, vips: Collection[str], proxy: DraftMember) -> None:
    """Give a proxy the best address that no other proxy has. A broker on its host gets the same one."""
    partners = [other for other in members.proxies if other is not proxy]
    broker = _find_broker_beside(members, proxy)
    candidates = [broker.address] if broker else []
    candidates.append(proxy.address)
    candidates += _infer_addresses(members, vips, proxy, partners)

    if address := choose_address(candidates, taken={partner.address for partner in partners}):
        proxy.address = address
    if broker:
        broker.address = proxy.address


def _find_broker_beside(members: Members, proxy: DraftMember) -> DraftMember | None:
    for broker in members.brokers:
        if any(broker.is_called(name) for name in proxy.names):
            return broker
    return None


def _infer_addresses(
    members: Members, vips: Collection[str], proxy: DraftMember, partners: Sequence[DraftMember]
) -> list[str]:
    """Return the addresses that the proxies' files suggest for one of them, the most likely one first."""
    own_peers = _list_unicast_peers(proxy)
    partners_peers = [peer for partner in partners for peer in _list_unicast_peers(partner)]

    # keepalived's unicast_peer normally lists the other proxies, so the partners' files have this one's address.
    addresses = [peer for peer in partners_peers if peer not in own_peers]

    addresses += _list_exclusive_binds(members, vips, proxy, partners)

    files_list_every_host = len(set(partners_peers)) == len(members.proxies)
    if files_list_every_host:  # then a host is among its own peers after all
        addresses += [peer for peer in partners_peers if peer in own_peers]
    return addresses


def _list_exclusive_binds(
    members: Members, vips: Collection[str], proxy: DraftMember, partners: Sequence[DraftMember]
) -> list[str]:
    """Return the addresses that only this proxy binds, for example for its statistics page."""
    foreign_addresses = set(vips)
    for partner in partners:
        foreign_addresses.add(partner.address)
        foreign_addresses.update(list_bound_hosts(members, partner))
    bound = list_bound_hosts(members, proxy)
    if not vips:  # then it accepts clients on its own address
        bound = list_amqp_hosts(members, proxy) + bound
    return [address for address in bound if address not in foreign_addresses]


def _create_pool(
    members: Members, vips: Mapping[str, int | None], client_vip: str | None, networks: Collection[IPv4Network]
) -> AddressPool:
    """Return a pool around the known addresses, which avoids every address that a file mentions."""
    known = [client_vip] if client_vip else []
    known += [member.address for member in members.everyone]
    known.extend(vips)
    prefix_lengths = {address: vips.get(address) for address in known if is_host_address(address)}

    mentioned = list(members.addresses.values())
    for proxy in members.proxies:
        mentioned += _list_unicast_peers(proxy)
        mentioned += list_bound_hosts(members, proxy)
        for section in proxy.sections:
            mentioned += [split_address(server.address).host for server in section.servers]
    return AddressPool(prefix_lengths, mentioned, networks)


def _allocate_missing_addresses(members: Members, pool: AddressPool) -> None:
    address_by_name: dict[str, str] = {}  # a broker and a proxy of the same name share a host
    choices = []
    for member in members.everyone:
        if member.address:
            continue
        if member.name not in address_by_name:
            address_by_name[member.name] = pool.take()
            choices.append(f"{member.hostname} {address_by_name[member.name]}")
        member.address = address_by_name[member.name]
        member.has_chosen_address = True
    if choices:
        members.notes.assume(f"No file states these addresses, so they were chosen: {', '.join(choices)}.")


def _note_supplied_names(members: Members) -> None:
    """Record each broker that a hosts file leaves out although it has others. The copy resolves every name."""
    for member in members.everyone:
        file = member.tree.read_system_file("/etc/hosts")
        if file is None:
            continue
        listed_names = [name for line in file.lines for name in line.partition("#")[0].split()[1:]]
        needed = _list_brokers_reached_by_name(members, member)
        missing = [broker for broker in needed if not any(map(broker.is_called, listed_names))]
        if len(missing) == len(needed):  # the host evidently relies on a name server
            continue
        for broker in missing:
            members.notes.assume(
                f"a name server resolves {broker.hostname}, which /etc/hosts lacks. "
                f"To test it, run 'getent hosts {broker.hostname}'.",
                member.name,
            )


def _list_brokers_reached_by_name(members: Members, member: DraftMember) -> list[DraftMember]:
    if member in members.brokers:
        return [broker for broker in members.brokers if broker is not member and not is_ipv4(broker.hostname)]
    hosts = [split_address(server.address).host for section in member.sections for server in section.servers]
    names = [host for host in hosts if not is_ipv4(host)]
    return [broker for broker in members.brokers if any(map(broker.is_called, names))]


def list_bound_hosts(members: Members, proxy: DraftMember) -> list[str]:
    """Return the addresses that HAProxy binds. A name that no hosts file resolves is returned as it is."""
    return [members.resolve(bind.host) for bind in read_binds(proxy.files, proxy.files.environment)]


def list_amqp_hosts(members: Members, proxy: DraftMember) -> list[str]:
    """Return those of the bound hosts at which HAProxy forwards AMQP to the brokers."""
    listeners = members.list_amqp_listeners()
    binds = read_binds(proxy.files, proxy.files.environment)
    return [members.resolve(bind.host) for bind in binds if bind.find_route(listeners, DEFAULT_AMQP_PORTS)]


def _list_unicast_peers(proxy: DraftMember) -> list[str]:
    return [statement.words[0] for statement in proxy.vrrp_statements if statement.inner_blocks == ("unicast_peer",)]
