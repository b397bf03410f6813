"""Computes the ``/etc/hosts`` entries through which the members find each other."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from pytest_rmqha.topology import Pairs, Topology


@dataclass(frozen=True)
class LinkAddress:
    """One direction of a link: ``source`` reaches ``target`` through ``address`` on the Toxiproxy container."""

    source: str
    target: str
    address: str
    upstream: str

    def proxy(self, port_name: str) -> str:
        return f"{self.source}>{self.target}:{port_name}"


def known_hosts(topology: Topology, links: Iterable[LinkAddress], nodes: Mapping[str, str]) -> Mapping[str, Pairs]:
    """Return each service's (name, address) pairs. All names of a broker's peers resolve to the link proxies.

    ``nodes`` maps brokers to node names, whose host part may differ from the container's host name. Docker adds the
    entry for a container's own host name.
    """
    by_link = {(link.source, link.target): link.address for link in links}
    names = assign_names(topology, nodes)
    return {
        member.service: tuple(
            (name, by_link.get((member.service, other.service), other.address))
            for other in topology.members
            for name in names[other.service]
            if other != member or name not in (member.hostname, member.hostname.partition(".")[0])
        )
        for member in topology.members
    }


def assign_names(topology: Topology, nodes: Mapping[str, str]) -> Mapping[str, tuple[str, ...]]:
    """Return each service's unique names. On a clash, host names win, then node hosts, short names and services."""
    owners: dict[str, str] = {}
    members = topology.members
    hosts = {m.service: nodes.get(m.service, "").partition("@")[2] for m in members}
    shorts = {m.service: m.hostname.partition(".")[0] for m in members}
    for named in ({m.service: m.hostname for m in members}, hosts, shorts, {m.service: m.service for m in members}):
        for service, name in named.items():
            owners.setdefault(name, service)
    return {
        m.service: tuple(
            name
            for name in dict.fromkeys((m.hostname, shorts[m.service], m.service, hosts[m.service]))
            if name and owners[name] == m.service
        )
        for m in members
    }
