"""Allocates the addresses that the harness adds to a topology, and lists the names of the hosts."""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import Pairs, Topology, is_reserved

FIRST_HOST = 197
"""Allocation starts at this host number, which deployments rarely use."""
FIXED_ADDRESSES = 4  # machine, spare, client and switch


@dataclass(frozen=True)
class LinkAddress:
    """One direction of a link: ``source`` reaches ``target``, at ``upstream``, through the proxies at ``address``."""

    source: str
    target: str
    address: str
    upstream: str

    def proxy(self, port_name: str) -> str:
        return f"{self.source}>{self.target}:{port_name}"


@dataclass(frozen=True)
class Addresses:
    """The harness's addresses. ``machine`` is on the uplink; ``others`` are those of further services."""

    machine: str
    spare: str  # unused, so that the client keeps the address that users' access rules may name
    client: str
    switch: str
    links: tuple[LinkAddress, ...]
    others: Mapping[str, str]


def allocate(topology: Topology, taken: Iterable[str] = (), others: Iterable[str] = ()) -> Addresses:
    """Choose addresses that neither the topology uses nor are ``taken``. Raise UserInputError if too few are free."""
    other_services = tuple(others)
    used = {topology.gateway, topology.vip, *taken}
    used.update(host.address for host in topology.hosts)
    needed = FIXED_ADDRESSES + len(topology.links) + len(other_services)
    free = list(itertools.islice(_find_free_addresses(topology, used), needed))
    if len(free) < needed:
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet} with {len(free)} free addresses",
            f"{needed} free addresses, for the load client and one link proxy per ordered pair of brokers",
            "use a larger subnet, or fewer brokers",
        )

    machine, spare, client, switch, *remaining = free
    links = []
    for source, target in topology.links:
        address = remaining.pop(0)
        links.append(
            LinkAddress(source=source.service, target=target.service, address=address, upstream=target.address)
        )
    return Addresses(
        machine=machine,
        spare=spare,
        client=client,
        switch=switch,
        links=tuple(links),
        others=dict(zip(other_services, remaining, strict=True)),
    )


def _find_free_addresses(topology: Topology, used: Collection[str | None]) -> Iterator[str]:
    """Yield the unused addresses from ``FIRST_HOST`` upwards, and then those below it, downwards."""
    network = ipaddress.ip_network(topology.subnet)
    last_host = network.num_addresses - 2
    upwards = range(FIRST_HOST, last_host + 1)
    downwards = range(min(FIRST_HOST - 1, last_host), 0, -1)
    for number in itertools.chain(upwards, downwards):
        address = str(network[number])
        if address not in used and not is_reserved(address, topology.stated_networks):
            yield address


def list_names(topology: Topology, nodes: Mapping[str, str]) -> Pairs:
    """Return (name, address) for every host. An alias may stand for several hosts.

    ``nodes`` maps brokers to node names, whose host part may be a further name.
    """
    addresses: dict[str, str] = {}
    for name, address in _list_member_names(topology, nodes):
        if name and name != address:
            addresses.setdefault(name, address)

    names = list(addresses.items())
    for host in topology.hosts:
        names += [(alias, host.address) for alias in host.aliases if alias not in addresses]
    return tuple(names)


def _list_member_names(topology: Topology, nodes: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield (name, address) in the order of precedence: host names, node hosts, short names and services."""
    for member in topology.members:
        yield member.hostname, member.address
    for member in topology.members:
        _, _, node_host = nodes.get(member.service, "").partition("@")
        yield node_host, member.address
    for member in topology.members:
        short_name, _, _ = member.hostname.partition(".")
        yield short_name, member.address
    for member in topology.members:
        yield member.service, member.address


def render_hosts_file(own: str, names: Pairs) -> str:
    """Return a host's own ``/etc/hosts``, followed by the names that it lacks."""
    lines = own.splitlines()
    known_names = set()
    for line in lines:
        entry, _, _comment = line.partition("#")
        known_names.update(entry.lower().split()[1:])  # the first word is the address

    missing_by_address: dict[str, list[str]] = {}
    for name, address in (("localhost", "127.0.0.1"), *names):
        if name.lower() not in known_names:
            missing_by_address.setdefault(address, []).append(name)

    for address, missing_names in missing_by_address.items():
        lines.append(" ".join([address, *missing_names]))
    return "".join(f"{line}\n" for line in lines)
