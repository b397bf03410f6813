"""Gives the members of a Compose project their hosts: names, addresses and subnets."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from pytest_rmqha.config.deployment.compose.roles import Candidate, mentions
from pytest_rmqha.config.deployment.compose.service import get_nested
from pytest_rmqha.config.deployment.network import (
    DEFAULT_INTERFACE,
    AddressPool,
    find_interface,
    is_host_address,
    list_sources,
)
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import HostOverride
from pytest_rmqha.config.keepalived.parser import Statement
from pytest_rmqha.config.keepalived.vrrp import is_ipv4
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import HostSpec


@dataclass(frozen=True)
class ComposeNetwork:
    """The hosts by service, and the subnets that hold them."""

    hosts: Mapping[str, HostSpec]
    subnet: str
    gateway: str
    other_subnets: tuple[str, ...]


def plan_network(
    members: Sequence[Candidate],
    vip: str | None,
    instances: Mapping[str, Sequence[Statement]],
    overrides: Mapping[str, HostOverride],
    notes: Notes,
) -> ComposeNetwork:
    """Return the hosts. Stated addresses are kept, because files may refer to them."""
    stated = {one.name: overrides.get(one.name) or overrides.get(one.hostname) or HostOverride() for one in members}
    addresses = _find_stated_addresses(members, stated, instances, notes)
    pools = _list_pools(members[0].project)
    lengths = {
        address: next((one.prefixlen for one in pools if IPv4Address(address) in one), None)
        for address in filter(None, (vip, *addresses.values()))
    }
    project = members[0].project
    others = (
        at for name, body in project["services"].items() for at in Candidate(name, body, project).addresses.values()
    )
    pool = AddressPool(lengths, [*pools.values(), *others])
    gateways = (
        one for one in pools.values() if is_ipv4(one) and IPv4Address(one) in pool.subnet and one not in lengths
    )
    gateway = next(gateways, "") or pool.take(1)
    hosts = {}
    for one in members:
        if one.name not in addresses:
            addresses[one.name] = pool.take()
            notes.assume(f"the address is not stated, and is taken from {pool.subnet}.", one.name)
        interface = find_interface(one.name, stated[one.name].interface, instances.get(one.name, ()))
        if interface not in (DEFAULT_INTERFACE, stated[one.name].interface) and one.body.get("network_mode") != "host":
            notes.assume(f"the interface is {interface}, as keepalived expects; Docker names it eth0.", one.name)
        sysctls = tuple(
            (key, str(value)) for key, value in one.body.get("sysctls", {}).items() if key.startswith("net.")
        )
        own = "".join(f"{file.text}\n" for file in one.files if file.target == "/etc/hosts")
        hosts_file = own + "".join(f"{address} {name}\n" for name, address in one.extra_hosts)
        aliases = tuple(name for name in (*one.aliases, *_list_default_names(one, members)) if name != one.hostname)
        hosts[one.name] = HostSpec(one.hostname, addresses[one.name], interface, aliases, hosts_file, sysctls)
    _require_unique("host name", {name: host.name for name, host in hosts.items()})
    _require_unique("address", {**addresses, **({"the VIP": vip} if vip else {})})
    return ComposeNetwork(hosts, str(pool.subnet), gateway, pool.other_subnets)


def _find_stated_addresses(
    members: Sequence[Candidate],
    stated: Mapping[str, HostOverride],
    instances: Mapping[str, Sequence[Statement]],
    notes: Notes,
) -> dict[str, str]:
    usage = Counter(network for one in members for network in one.addresses)
    mapped = {pair for one in members for pair in one.extra_hosts if is_host_address(pair[1])}
    found = {}
    for one in members:
        own = [one.addresses[network] for network, _ in usage.most_common() if network in one.addresses]
        shared = {address for name, address in mapped if name not in one.names}
        own += [*sorted({address for _, address in mapped} - shared), *filter(is_host_address, one.names)]
        source = next(iter(list_sources(instances.get(one.name, ()))), "")
        if address := stated[one.name].address or source or next(iter(own), ""):
            if not is_host_address(address):
                raise UserInputError(f"address of service {one.name}", address, "an IPv4 address", "correct it")
            found[one.name] = address
        if len(one.body.get("networks", ())) > 1:
            notes.substitute("one network replaces the service's networks.", one.name)
    return found


def _list_default_names(one: Candidate, members: Sequence[Candidate]) -> list[str]:
    """Return the names that Compose makes up for the container, if a member's files use them."""
    return [name for name in one.default_names if any(mentions(other.configuration, [name]) for other in members)]


def _list_pools(project: Mapping[str, Any]) -> dict[IPv4Network, str]:
    """Return the gateway, if stated, of each IPv4 subnet that the project declares."""
    found = {}
    with contextlib.suppress(AttributeError, TypeError):
        for network in (project.get("networks") or {}).values():
            for pool in ((network or {}).get("ipam") or {}).get("config") or ():
                with contextlib.suppress(ValueError):
                    found[IPv4Network(str(pool.get("subnet")), strict=False)] = str(pool.get("gateway") or "")
    return found


def require_common_networks(brokers: Sequence[Candidate], proxies: Sequence[Candidate]) -> None:
    """Raise UserInputError if a member cannot reach a broker, which the one network of the copy would conceal."""
    for one, other in (*itertools.combinations(brokers, 2), *itertools.product(proxies, brokers)):
        own, theirs = _list_networks(one), _list_networks(other)
        is_remote = other.body.get("ports") and any(name in other.names for name, _ in one.extra_hosts)
        if not is_remote and "network_mode" not in {**one.body, **other.body} and {*own}.isdisjoint(theirs):
            what, got = f"networks of {one.name} and {other.name}", f"{', '.join(own)} and {', '.join(theirs)}"
            remedy = "attach both to one network, or set the role of one to ignore under 'roles:' in rmqha.yaml"
            raise UserInputError(what, got, "a network in common, so that they reach each other", remedy)


def _list_networks(one: Candidate) -> list[str]:
    keys = one.body.get("networks") or ["default"]
    external = (get_nested(one.project, "networks", key, "external", "name") for key in keys)
    return [
        str(old or get_nested(one.project, "networks", key, "name") or key)
        for key, old in zip(keys, external, strict=True)
    ]


def _require_unique(what: str, values: Mapping[str, str]) -> None:
    for value, count in Counter(values.values()).items():
        if count > 1:
            owners = " and ".join(name for name, one in values.items() if one == value)
            raise UserInputError(f"{what} of {owners}", value, f"a unique {what}", f"give each its own {what}")


def reject_replicas(one: Candidate) -> None:
    """Raise UserInputError if the service stands for several containers."""
    deploy, count = one.body.get("deploy", {}), one.replicas
    if count != "1" or deploy.get("mode") == "global" or re.search(r"\{\{", one.hostname):
        got = f"{count} replicas" if count != "1" else "a service that Swarm replicates"
        remedy = "define a separate service with its own host name for each container, and mount the same files"
        raise UserInputError(
            f"service {one.name}", got, "one container per service; replicas are not supported", remedy
        )
