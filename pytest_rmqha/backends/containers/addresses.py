"""Allocates the addresses that the harness adds to a topology, and lists the names by which the hosts know each other."""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Pairs, Topology

FIRST_HOST = 197
"""Allocation starts at this host number, which deployments rarely use."""
DISTRIBUTION_PORTS = {"epmd": 4369, "dist": 25672}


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
    subnet, others = ipaddress.ip_network(topology.subnet), tuple(others)
    used = {topology.gateway, topology.vip, *taken, *(host.address for host in topology.hosts)}
    last = subnet.num_addresses - 2
    numbers = itertools.chain(range(FIRST_HOST, last + 1), range(min(FIRST_HOST - 1, last), 0, -1))
    needed = 4 + len(topology.links) + len(others)
    free = list(itertools.islice((a for number in numbers if (a := str(subnet[number])) not in used), needed))
    if len(free) < needed:
        raise UserInputError(
            f"subnet of topology {topology.name}",
            f"{topology.subnet} with {len(free)} free addresses",
            f"{needed} free addresses, for the load client and one link proxy per ordered pair of brokers",
            "use a larger subnet, or fewer brokers",
        )
    machine, spare, client, switch, *rest = free
    links = tuple(LinkAddress(a.service, b.service, rest.pop(0), b.address) for a, b in topology.links)
    return Addresses(machine, spare, client, switch, links, dict(zip(others, rest, strict=True)))


def list_names(topology: Topology, nodes: Mapping[str, str]) -> Pairs:
    """Return (name, address) for every host. ``nodes`` maps brokers to node names, whose host part may be another name.

    On a clash, host names win, then node hosts, short names and services. An alias may stand for several hosts.
    """
    members, owners = topology.members, dict[str, str]()
    for name, address in (
        *((member.hostname, member.address) for member in members),
        *((nodes.get(member.service, "").partition("@")[2], member.address) for member in members),
        *((member.hostname.partition(".")[0], member.address) for member in members),
        *((member.service, member.address) for member in members),
    ):
        if name and name != address:
            owners.setdefault(name, address)
    aliases = ((alias, host.address) for host in topology.hosts for alias in host.aliases if alias not in owners)
    return (*owners.items(), *aliases)


def render_hosts_file(own: str, names: Pairs) -> str:
    """Return a host's own ``/etc/hosts``, followed by the names that it lacks."""
    rows = [line.partition("#")[0].lower().split() for line in own.splitlines()]
    known = {name for row in rows for name in row[1:]}
    by_address: dict[str, list[str]] = {}
    for name, address in (("localhost", "127.0.0.1"), *names):
        if name.lower() not in known:
            by_address.setdefault(address, []).append(name)
    added = (f"{address} {' '.join(missing)}" for address, missing in by_address.items())
    return "\n".join([*own.splitlines(), *added, ""])
