"""Derives from the HAProxy and broker files which services clients reach through the VIP or proxy, and how."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from statistics import mode

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.haproxy.binds import (
    DEFAULT_AMQP_PORTS,
    DEFAULT_MANAGEMENT_PORTS,
    FAMILY,
    WILDCARD_HOSTS,
    Bind,
    find_unchecked_links,
    read_binds,
)
from pytest_rmqha.config.haproxy.parser import find_amqp_sections, find_unused_backends, read_sections
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, PLUGIN_PORTS, read_listeners, reject_loopback_only
from pytest_rmqha.config.source.config_file import ConfigFile, find_haproxy_config
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, MANAGEMENT, ServiceEndpoint, Services

MAX_SHOWN = 4
Files = Mapping[str, Sequence[ConfigFile]]


def find_services(
    brokers: Files,
    balancers: Files,
    vip: str | None,
    environments: Mapping[str, Mapping[str, str]] | None = None,
    other_vips: Collection[str] = (),
    entry_port: int | None = None,
) -> Services:
    """Return the endpoints of the brokers and of the entry point. Raise UserInputError if test clients cannot use them.

    ``environments`` holds each member's variables. ``other_vips`` are further VIPs, which the test clients do not use.
    ``balancers`` holds only those that run HAProxy. An opaque proxy passes AMQP through at ``entry_port``.
    """
    known = environments or {}
    reject_loopback_only([(files, known.get(name, {})) for name, files in brokers.items()])
    each = [read_listeners(files, known.get(name)) for name, files in brokers.items()]
    # A broker whose listeners differ from those of most others is misconfigured, and will be unreachable.
    amqp, management = mode(one.amqp for one in each), mode(one.management for one in each)
    if not balancers:
        behind = next((way for way in amqp if way.port == entry_port), amqp[0])
        return Services(amqp[0], management[0], ServiceEndpoint(entry_port, behind.tls) if entry_port else None, None)
    bound = [list(read_binds(files, known.get(name, {}))) for name, files in balancers.items()]
    aside = [one for binds in bound for one in binds if one.host in other_vips]
    amqp_at_vip = _choose_vip_endpoint(bound, amqp, DEFAULT_AMQP_PORTS, vip or "", aside)
    management_at_vip = _choose_vip_endpoint(bound, management, DEFAULT_MANAGEMENT_PORTS, vip or "", aside)
    if amqp_at_vip is None and (
        other := next((one for one in aside if one.find_route(amqp, DEFAULT_AMQP_PORTS)), None)
    ):
        got = f"{other.host}:{other.port}, which is on a different VIP"
        expected = f"AMQP on {vip}, the VIP that the test clients use"
        remedy = f"give each balancer the label rmqha.vip: {other.host} in the Compose file (--rmq-topology)"
        raise UserInputError(f"AMQP in {other.file.where(other.line)}", got, expected, remedy)
    if amqp_at_vip is None and management_at_vip is None:
        amqp_at_vip = AMQP  # an entry point that leads to no broker is a mistake that the scenarios must expose
    taken = {way.port for way in (amqp_at_vip, management_at_vip) if way}
    left = [one for binds in bound for one in binds if one.is_open and (one in aside or one.port not in taken)]
    entry = (*WILDCARD_HOSTS, vip, *other_vips)  # G16 tests every AMQP port on these addresses
    left = [one for one in left if not one.find_route(amqp, DEFAULT_AMQP_PORTS) or (vip and one.host not in entry)]
    others = tuple(dict.fromkeys(one.shown(with_host=one in aside) for one in left))
    return Services(amqp[0], management[0], amqp_at_vip, management_at_vip, others)


def format_header_lines(services: Services, entry: str = "the VIP") -> list[str]:
    """Return header lines for non-default and untested endpoints. ``entry`` names the entry point."""
    behind = (("AMQP", services.amqp_at_vip, AMQP), ("the management API", services.management_at_vip, MANAGEMENT))
    others = [f"{name} on {way}" for name, way, default in behind if way is not None and way != default]
    found = [f"at {entry}: {', '.join(others)}"] if others else []
    if services.amqp_at_vip is None:
        found.append(f"AMQP is not behind {entry}: the test clients try each broker in turn")
    if services.others:
        found.append(f"behind {entry} but not tested: {format_list(services.others, MAX_SHOWN)}")
    return found


def find_unrelated_servers(
    files: Sequence[ConfigFile],
    environment: Mapping[str, str],
    hosts: Collection[str],
    ports: Collection[int],
    of_plugins: Collection[int] = PLUGIN_PORTS,
) -> frozenset[str]:
    """Return "backend/server" for servers that need not be up during a run.

    These are servers of unused backends, servers of other services, and unchecked links of a proxy chain. A foreign
    address in a backend of brokers is a mistake and is not returned, unless it is a ``backup``. ``hosts`` holds the
    brokers' names and addresses, ``ports`` their AMQP and management ports, and ``of_plugins`` their other ports.
    """
    haproxy, found = find_haproxy_config(files), set()
    known = {*ports, *DEFAULT_AMQP_PORTS, *DEFAULT_MANAGEMENT_PORTS}
    sections = read_sections(haproxy, environment) if haproxy else []
    serving = find_amqp_sections(sections, known)
    for section in (idle := find_unused_backends(sections)):
        found |= {f"{section.name}/{name}" for server in section.servers for name in server.names}
    for section in (section for section in sections if section not in idle):
        more = None if section in serving else of_plugins
        servers = [(server, _is_broker_address(server.address, hosts, known, more)) for server in section.servers]
        has_brokers = any(is_broker for _, is_broker in servers)
        for server, is_broker in servers:
            if is_broker is False and (not has_brokers or "backup" in server.options):
                found |= {f"{section.name}/{name}" for name in server.names}
    return frozenset(found).union(find_unchecked_links(sections))


def _is_broker_address(
    address: str, hosts: Collection[str], ports: Collection[int], of_plugins: Collection[int] | None
) -> bool | None:
    """Return whether a server has a broker's port or host, or None if that is unknown.

    A broker's host counts only with a port in ``of_plugins``, or with any port if that is None.
    """
    host, _, port = FAMILY.sub("", address).rpartition(":")
    number = int(port) if port.isdecimal() else None
    is_broker_host = host in hosts or host.partition(".")[0] in hosts
    if number in ports or (is_broker_host and (of_plugins is None or number is None or number in of_plugins)):
        return True
    return False if number is not None and "$" not in host else None


def _choose_vip_endpoint(
    balancers: Sequence[Sequence[Bind]],
    ways: Sequence[ServiceEndpoint],
    default: Sequence[int],
    vip: str,
    aside: Sequence[Bind],
) -> ServiceEndpoint | None:
    """Return the entry point's endpoint, preferring one that all balancers have, without TLS and on the default port.

    If a bind cannot be parsed, the default port is assumed. ``aside`` holds the binds on other VIPs. Any other address
    that misses the VIP is a mistake for the scenarios to find.
    """
    local = LOOPBACK if any(one.find_route(ways, default) for one in aside) else ()
    balancers = [[one for one in binds if one not in aside and not one.host.startswith(local)] for binds in balancers]
    found = [{way: one for one in binds if (way := one.find_route(ways, default))} for binds in balancers]
    offered = [way for by_way in found for way in by_way]
    everywhere = [way for way in found[0] if all(way in other for other in found)] or offered
    if not everywhere:
        unread = any(one.port is None for binds in balancers for one in binds)
        return ServiceEndpoint(default[0], prefix=ways[0].prefix) if unread else None
    places = {way: one for binds in reversed(found) for way, one in binds.items()}

    def rank(way: ServiceEndpoint) -> tuple[bool, ...]:
        bind = places[way]
        is_unreachable = bind.host not in (*WILDCARD_HOSTS, vip) if vip else bind.host.startswith(LOOPBACK)
        return bind.expects_proxy, bind.requires_certificate, is_unreachable, way.tls, way.port not in default

    return min(everywhere, key=rank)
