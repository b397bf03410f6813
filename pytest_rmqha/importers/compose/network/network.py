"""Gives the members of a Compose project their hosts: names, addresses and subnets."""

from __future__ import annotations

import contextlib
import itertools
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from pytest_rmqha.base.text.advice import (
    advise,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.common.network import (
    DEFAULT_INTERFACE,
    GATEWAY_OCTET,
    AddressPool,
    find_interface,
    find_vip_networks,
    is_host_address,
    list_source_addresses,
    note_missing_routers,
    note_vip_networks,
)
from pytest_rmqha.importers.compose.candidate import Candidate, list_candidates, mentions
from pytest_rmqha.importers.compose.container_settings import get_nested
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import HostOverride, StatedRole, draft_roles
from pytest_rmqha.model.topology import HostSpec, find_network


@dataclass(frozen=True)
class ComposeNetwork:
    """The hosts by service, the VIP, and the subnets that hold them."""

    hosts: Mapping[str, HostSpec]
    vip: str | None
    subnet: str
    gateway: str
    other_subnets: tuple[str, ...]
    stated_networks: tuple[IPv4Network, ...]


def plan_network(
    members: Sequence[Candidate],
    vip: str | None,
    instances: Mapping[str, Sequence[Statement]],
    overrides: Mapping[str, HostOverride],
    notes: Notes,
) -> ComposeNetwork:
    """Return the hosts. Stated addresses are kept, because files may refer to them.

    ``instances`` holds the VRRP statements of each proxy with keepalived.
    """
    addresses = _collect_stated_addresses(members, instances, overrides, notes)
    stated_addresses = [vip] if vip else []
    stated_addresses.extend(addresses.values())
    project = members[0].project  # the same for all
    statements = list(itertools.chain.from_iterable(instances.values()))
    # Docker gives a container the prefix of its declared subnet, whichever prefix the VIP has.
    is_vip_declared = vip is not None and find_network(vip, _read_declared_subnets(project)) is not None
    vip_networks = {} if is_vip_declared else find_vip_networks(statements)
    pool = _create_pool(project, stated_addresses, vip_networks)
    gateway = _choose_gateway(project, stated_addresses, pool)

    hosts = {}
    for member in members:
        if member.name not in addresses:
            addresses[member.name] = pool.take()
            notes.assume(f"the address is not stated, and is taken from {pool.subnet}.", member.name)
        interface = _choose_interface(member, _get_override(member, overrides), instances.get(member.name, ()), notes)
        hosts[member.name] = _build_host(member, members, addresses[member.name], interface)

    require_unique("host name", {service: host.name for service, host in hosts.items()})
    address_by_owner = {**addresses, "the VIP": vip} if vip else addresses
    require_unique("address", address_by_owner)
    note_vip_networks(vip_networks, [addresses[name] for name in instances], notes)
    note_missing_routers(pool, addresses.values(), notes)
    return ComposeNetwork(
        hosts=hosts,
        vip=vip,
        subnet=str(pool.subnet),
        gateway=gateway,
        other_subnets=pool.other_subnets,
        stated_networks=pool.networks,
    )


def _collect_stated_addresses(
    members: Sequence[Candidate],
    instances: Mapping[str, Sequence[Statement]],
    overrides: Mapping[str, HostOverride],
    notes: Notes,
) -> dict[str, str]:
    """Return one address for each member that states any, and note those that are in several networks."""
    addresses = {}
    for member in members:
        override = _get_override(member, overrides)
        if address := _find_stated_address(member, members, override, instances.get(member.name, ())):
            addresses[member.name] = address
        if len(member.networks) > 1:
            notes.substitute("one network replaces the service's networks.", member.name)
    return addresses


def _get_override(member: Candidate, overrides: Mapping[str, HostOverride]) -> HostOverride:
    return overrides.get(member.name) or overrides.get(member.hostname) or HostOverride()


def _find_stated_address(
    member: Candidate, members: Sequence[Candidate], override: HostOverride, statements: Sequence[Statement]
) -> str | None:
    """Return the member's address from the most authoritative place that states one."""
    addresses = [override.address]
    if source_addresses := list_source_addresses(statements):
        addresses.append(source_addresses[0])
    addresses += _list_network_addresses(member, members)
    addresses += _list_mapped_addresses(member, members)
    addresses += [name for name in member.names if is_host_address(name)]  # as in rabbit@198.18.0.1

    for address in addresses:
        if not address:
            continue
        if not is_host_address(address):
            raise UserInputError(f"address of service {member.name}", address, "an IPv4 address", "correct it")
        return address
    return None


def _list_network_addresses(member: Candidate, members: Sequence[Candidate]) -> list[str]:
    """Return each ``ipv4_address`` of the member, starting with the network in which most members have one."""
    usage = Counter(network for other in members for network in other.addresses)
    return [member.addresses[network] for network, _ in usage.most_common() if network in member.addresses]


def _list_mapped_addresses(member: Candidate, members: Sequence[Candidate]) -> list[str]:
    """Return the addresses that the ``extra_hosts`` of all members give to this member and to no other name."""
    names_by_address = defaultdict(set)
    for other in members:
        for name, address in other.extra_hosts:
            if is_host_address(address):
                names_by_address[address].add(name)
    return sorted(address for address, names in names_by_address.items() if names.issubset(member.names))


def _create_pool(
    project: Mapping[str, Any], stated_addresses: Sequence[str], vip_networks: Iterable[IPv4Network]
) -> AddressPool:
    gateway_by_subnet = _read_declared_subnets(project)
    prefix_lengths = {address: _find_prefix_length(address, gateway_by_subnet) for address in stated_addresses}
    reserved = list(gateway_by_subnet.values())
    for service in list_candidates(project):
        reserved.extend(service.addresses.values())
    declared_networks = [find_network(address, gateway_by_subnet) for address in stated_addresses]
    return AddressPool(prefix_lengths, reserved, [*filter(None, declared_networks), *vip_networks])


def _find_prefix_length(address: str, subnets: Iterable[IPv4Network]) -> int | None:
    for subnet in subnets:
        if IPv4Address(address) in subnet:
            return subnet.prefixlen
    return None


def _choose_gateway(project: Mapping[str, Any], stated_addresses: Sequence[str], pool: AddressPool) -> str:
    for gateway in _read_declared_subnets(project).values():
        if is_ipv4(gateway) and IPv4Address(gateway) in pool.subnet and gateway not in stated_addresses:
            return gateway
    return pool.take(GATEWAY_OCTET)


def _read_declared_subnets(project: Mapping[str, Any]) -> dict[IPv4Network, str]:
    """Return the gateway, if stated, of each IPv4 subnet that the project declares."""
    gateway_by_subnet = {}
    networks = project.get("networks") or {}
    with contextlib.suppress(AttributeError, TypeError):  # the run has its own network, so these may be malformed
        for network in networks.values():
            ipam = (network or {}).get("ipam") or {}
            for pool in ipam.get("config") or ():
                with contextlib.suppress(ValueError):  # not IPv4
                    subnet = IPv4Network(str(pool.get("subnet")), strict=False)
                    gateway_by_subnet[subnet] = str(pool.get("gateway") or "")
    return gateway_by_subnet


def _choose_interface(member: Candidate, override: HostOverride, statements: Sequence[Statement], notes: Notes) -> str:
    interface = find_interface(member.name, override.interface, statements)
    is_from_keepalived = interface not in (DEFAULT_INTERFACE, override.interface)
    if is_from_keepalived and member.body.get("network_mode") != "host":
        notes.assume(f"the interface is {interface}, as keepalived expects; Docker names it eth0.", member.name)
    return interface


def _build_host(member: Candidate, members: Sequence[Candidate], address: str, interface: str) -> HostSpec:
    hosts_lines = [file.text for file in member.files if file.target == "/etc/hosts"]
    hosts_lines += [f"{extra_address} {name}" for name, extra_address in member.extra_hosts]

    names = list(member.aliases)
    for name in member.default_names:
        if any(mentions(other.configuration, [name]) for other in members):
            names.append(name)

    return HostSpec(
        name=member.hostname,
        address=address,
        interface=interface,
        aliases=tuple(name for name in names if name != member.hostname),
        hosts_file="".join(f"{line}\n" for line in hosts_lines),
        sysctls=member.network_sysctls,
    )


def require_unique(what: str, value_by_owner: Mapping[str, str]) -> None:
    """Raise UserInputError if two owners have the same value."""
    for value, count in Counter(value_by_owner.values()).items():
        if count > 1:
            owners = " and ".join(owner for owner in value_by_owner if value_by_owner[owner] == value)
            raise UserInputError(f"{what} of {owners}", value, f"a unique {what}", f"give each its own {what}")


def require_common_networks(brokers: Sequence[Candidate], proxies: Sequence[Candidate]) -> None:
    """Raise UserInputError if a member cannot reach a broker, which the one network of the copy would conceal."""
    pairs = [*itertools.combinations(brokers, 2), *itertools.product(proxies, brokers)]
    for member, broker in pairs:
        if not may_share_network(member, broker):
            what = f"networks of {member.name} and {broker.name}"
            got = f"{', '.join(_list_networks(member))} and {', '.join(_list_networks(broker))}"
            advice = advise(draft_roles([member.name], StatedRole.IGNORE), when=f"if {member.name} is not deployed")
            expected = "a network in common, so that they reach each other"
            raise UserInputError(what, got, expected, [advice], note="Otherwise, attach both to one network")


def may_share_network(member: Candidate, other: Candidate) -> bool:
    """Return whether the member may reach the other service in the user's project."""
    return _may_bypass_networks(member, other) or not set(_list_networks(member)).isdisjoint(_list_networks(other))


def _may_bypass_networks(member: Candidate, broker: Candidate) -> bool:
    """Return whether the member may reach the broker through published ports, or through a ``network_mode``."""
    if broker.body.get("ports") and any(name in broker.names for name, _ in member.extra_hosts):
        return True
    return "network_mode" in member.body or "network_mode" in broker.body


def _list_networks(member: Candidate) -> list[str]:
    """Return the names of a member's networks. Two keys of a project may stand for the same network."""
    names = []
    for key in member.networks or ["default"]:
        declared = get_nested(member.project, "networks", key)
        name = get_nested(declared, "external", "name") or get_nested(declared, "name") or key
        names.append(str(name))
    return names
