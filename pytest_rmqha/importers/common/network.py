"""Derives the parts of the network that both importers need: subnets, free addresses, and what keepalived states."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import IPV4LENGTH, IPv4Address, IPv4Network
from itertools import chain

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.keepalived.parser import Statement, read
from pytest_rmqha.formats.keepalived.vrrp import is_ipv4
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import INTERFACE
from pytest_rmqha.model.topology import find_network, is_reserved

DEFAULT_SUBNET = IPv4Network("198.18.60.0/24")
NOWHERE = "198.19.255.254"
"""The address of the servers that a proxy names but that are not part of the stack."""
DEFAULT_INTERFACE = "eth0"
LONGEST_PREFIX = 24
SHORTEST_PREFIX = 8
GATEWAY_OCTET = 1
FIRST_HOST_OCTET = 11
BROADCAST_OCTET = 255


def is_host_address(text: str) -> bool:
    """Return whether the text is an IPv4 address at which other hosts can reach a host."""
    return is_ipv4(text) and not text.startswith(("127.", "0."))


class AddressPool:
    """Derives subnets from the stated addresses, and hands out free addresses near the first one.

    ``stated`` maps each address to its prefix length, if that is known. ``reserved`` addresses are never handed out.
    ``networks`` are the user's. A subnet is at least a /24, so that the run has room for its own addresses.
    """

    def __init__(
        self, stated: Mapping[str, int | None], reserved: Iterable[str] = (), networks: Iterable[IPv4Network] = ()
    ) -> None:
        self.networks = tuple(dict.fromkeys(networks))
        subnets = _derive_subnets(stated) or [DEFAULT_SUBNET]
        self.subnet = subnets[0]
        self.other_subnets = tuple(str(subnet) for subnet in subnets[1:])

        first_address = next(iter(stated), self.subnet.network_address)
        self._block = IPv4Network((first_address, LONGEST_PREFIX), strict=False)
        self._preferred = find_network(str(first_address), self.networks) or self._block
        self._taken = {*stated, *reserved}

    def take(self, lowest_octet: int = FIRST_HOST_OCTET) -> str:
        """Reserve and return a free address that ends in ``lowest_octet`` or more, preferably in the user's network."""
        octets = range(lowest_octet, BROADCAST_OCTET)
        preferred = (self._block[octet] for octet in octets if self._block[octet] in self._preferred)
        nearby = (self._block[octet] for octet in octets)
        for address in map(str, chain(preferred, nearby)):
            if address not in self._taken and not is_reserved(address, self.networks):
                self._taken.add(address)
                return address
        raise UserInputError(
            f"subnet {self.subnet}", "no free address", "a few free addresses for the run", "shorten the hosts files"
        )


def _derive_subnets(stated: Mapping[str, int | None]) -> list[IPv4Network]:
    """Return subnets that hold all addresses and do not overlap. The first holds the first address."""
    subnets: list[IPv4Network] = []
    for text, prefix_length in stated.items():
        address = IPv4Address(text)
        if any(address in subnet for subnet in subnets):
            continue
        new_subnet = _derive_subnet(address, prefix_length or LONGEST_PREFIX)
        # A larger subnet takes the place of those that it contains.
        subnets = [new_subnet if subnet.subnet_of(new_subnet) else subnet for subnet in subnets]
        subnets.append(new_subnet)
    return list(dict.fromkeys(subnets))


def _derive_subnet(address: IPv4Address, prefix_length: int) -> IPv4Network:
    prefix_length = max(min(prefix_length, LONGEST_PREFIX), SHORTEST_PREFIX)
    subnet = IPv4Network((address, prefix_length), strict=False)
    # No host has the first or the last address of its subnet, so the real one must be larger.
    while address in (subnet.network_address, subnet.broadcast_address) and subnet.prefixlen > SHORTEST_PREFIX:
        subnet = subnet.supernet()
    return subnet


def read_instances(files: Sequence[ConfigFile], host: str | None) -> list[Statement]:
    """Return the statements of a host's VRRP instances."""
    statements = read(files, host).statements
    return [statement for statement in statements if statement.outer_kind.startswith("vrrp_instance")]


def list_vips(statements: Iterable[Statement]) -> dict[str, int | None]:
    """Return each virtual address with its prefix length, if that is stated."""
    vips = {}
    for statement in statements:
        if statement.inner_blocks in [("virtual_ipaddress",), ("virtual_ipaddress_excluded",)]:
            address, _, prefix_length = statement.words[0].partition("/")
            vips[address] = int(prefix_length) if prefix_length.isdecimal() else None
    return vips


def find_vip_networks(statements: Iterable[Statement]) -> dict[IPv4Network, Statement]:
    """Return the networks that the VIPs' prefixes describe, each with its first statement. A /32 describes none."""
    networks: dict[IPv4Network, Statement] = {}
    for statement in statements:
        for vip, prefix_length in list_vips([statement]).items():
            if not is_host_address(vip) or prefix_length is None or not SHORTEST_PREFIX <= prefix_length <= IPV4LENGTH:
                continue
            network = IPv4Network((vip, prefix_length), strict=False)
            if not is_reserved(vip, [network]):
                networks.setdefault(network, statement)
    return networks


def note_vip_networks(
    networks: Mapping[IPv4Network, Statement], balancer_addresses: Sequence[str], notes: Notes
) -> None:
    """Record that the balancers are taken to be in the VIPs' networks, unless that is the usual /24 around them."""
    for network, statement in networks.items():
        has_balancers = all(IPv4Address(address) in network for address in balancer_addresses)
        if has_balancers and network.prefixlen == LONGEST_PREFIX:
            continue
        notes.assume(
            f"{_format_position(statement)}: each balancer has an address of its own in {network}, with that prefix. "
            "Otherwise the VIP may become the source of its connections. To test it, run 'ip -4 -brief address'."
        )


def note_missing_routers(pool: AddressPool, addresses: Iterable[str], notes: Notes) -> None:
    """Record what a router does for the hosts at these addresses, because the copy has none."""
    subnets = [pool.subnet, *map(IPv4Network, pool.other_subnets)]
    networks = {find_network(address, pool.networks) or find_network(address, subnets) for address in addresses}
    if len(networks) > 1:
        notes.substitute("The hosts' addresses seem to be in several networks. The copy has one, without a router.")


def _format_position(statement: Statement) -> str:
    return statement.line.file.position(statement.line.number)


def list_source_addresses(statements: Iterable[Statement]) -> list[str]:
    """Return the values of ``unicast_src_ip`` and ``mcast_src_ip``, which are the host's own address."""
    addresses = []
    for statement in statements:
        keyword, *arguments = statement.words
        if keyword.endswith("cast_src_ip") and arguments:
            addresses.append(arguments[0])
    return addresses


def find_interface(host: str, stated: str, statements: Iterable[Statement]) -> str:
    """Return the host's one interface. Raise UserInputError if keepalived needs several."""
    names = dict.fromkeys([stated, *_list_interfaces(statements)])
    interfaces = [name for name in names if name not in ("", "lo")]
    if not interfaces:
        return DEFAULT_INTERFACE

    what = f"network interfaces of {host}"
    if len(interfaces) > 1:
        remedy = (
            "test a copy of the folder, whose files name only the interface on which clients reach RabbitMQ. "
            "rmqha accept has no such limit, and needs the folder unchanged"
        )
        allowed = "one interface, because a copy has one network"
        raise UserInputError(what, " and ".join(interfaces), allowed, remedy, code="several_interfaces")
    [interface] = interfaces
    if not INTERFACE.fullmatch(interface):
        raise UserInputError(what, interface, "a name such as ens192", "write the name of the server's interface")
    return interface


def list_mergeable_interfaces(vip: str | None, statements: Sequence[Statement]) -> list[str]:
    """Return keepalived's interfaces besides that of the VIP, if all its instances can share that one instead.

    They cannot if they have the same router id, or peers in different networks.
    """
    router_ids = [statement.argument for statement in statements if statement.keyword == "virtual_router_id"]
    peers_by_instance: dict[str, set[str]] = {}
    for statement in statements:
        if statement.inner_blocks == ("unicast_peer",):
            peers_by_instance.setdefault(statement.outer_name, set()).add(statement.keyword)
    peer_sets = {frozenset(peers) for peers in peers_by_instance.values()}

    main_interface = find_vip_interface(vip, statements)
    if not INTERFACE.fullmatch(main_interface) or len(set(router_ids)) < len(router_ids) or len(peer_sets) > 1:
        return []
    return [name for name in dict.fromkeys(_list_interfaces(statements)) if name not in (main_interface, "lo")]


def find_vip_interface(vip: str | None, statements: Sequence[Statement]) -> str:
    """Return the interface on which keepalived adds the VIP, or "" if the statements do not name one."""
    for statement in statements:
        if vip in list_vips([statement]):
            settings = [other for other in statements if other.block == statement.block[:1]]
            return next(_list_interfaces([statement, *settings]), "")
    return ""


def _list_interfaces(statements: Iterable[Statement]) -> Iterator[str]:
    for statement in statements:
        words = statement.words
        if words[0] == "interface" and len(words) > 1:
            yield words[1]
        if statement.inner_blocks == ("track_interface",):
            yield words[0]
        if "dev" in words[:-1]:  # 198.18.0.10/24 dev eth0
            yield words[words.index("dev") + 1]
