"""Which services of the brokers clients find behind the VIP, and how: as haproxy's and the brokers' files say. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from pytest_rmqha.config.haproxy.binds import (
    EVERYWHERE,
    FAMILY,
    USUAL_AMQP,
    USUAL_MANAGEMENT,
    Bound,
    bound_by,
    unchecked_links,
)
from pytest_rmqha.config.haproxy.parser import sections_in, serving_amqp, unused_backends
from pytest_rmqha.config.rabbitmq.listeners import LOOPBACK, OF_PLUGINS, listeners_of, refuse_own_hosts_alone
from pytest_rmqha.config.source.config_file import ConfigFile, haproxy_text
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, MANAGEMENT, Services, Way

MOST = 4
Files = Mapping[str, Sequence[ConfigFile]]


def services_of(
    brokers: Files,
    balancers: Files,
    vip: str | None,
    environments: Mapping[str, Mapping[str, str]] | None = None,
    other_vips: Collection[str] = (),
) -> Services:
    """UserInputError where the run could not come in the way that clients do. ``environments``: member -> its variables.

    ``other_vips``: what keepalived moves besides. No client of the run comes there.
    """
    known = environments or {}
    refuse_own_hosts_alone([(files, known.get(name, {})) for name, files in brokers.items()])
    each = [listeners_of(files, known.get(name)) for name, files in brokers.items()]
    amqp, management = _of_most([one.amqp for one in each]), _of_most([one.management for one in each])
    if not balancers:
        return Services(amqp[0], management[0], None, None)
    bound = [list(bound_by(files, known.get(name, {}))) for name, files in balancers.items()]
    aside = [one for of_one in bound for one in of_one if one.host in other_vips]
    amqp_at_vip = _behind_the_vip(bound, amqp, USUAL_AMQP, vip or "", aside)
    management_at_vip = _behind_the_vip(bound, management, USUAL_MANAGEMENT, vip or "", aside)
    if amqp_at_vip is None and (other := next((one for one in aside if one.way_to(amqp, USUAL_AMQP)), None)):
        raise UserInputError(
            f"AMQP in {other.file.where(other.line)}",
            f"{other.host}:{other.port}, at another VIP only",
            f"AMQP at {vip}, the VIP that the run's clients come through",
            f"give each balancer the label rmqha.vip: {other.host} in the compose file (--rmq-topology)",
        )
    if amqp_at_vip is None and management_at_vip is None:
        amqp_at_vip = AMQP  # a VIP that leads to no broker is a mistake, and its clients have to feel it
    taken = {way.port for way in (amqp_at_vip, management_at_vip) if way}
    left = [one for of_one in bound for one in of_one if one.is_open and (one in aside or one.port not in taken)]
    others = tuple(dict.fromkeys(one.shown(with_host=one in aside) for one in left))
    return Services(amqp[0], management[0], amqp_at_vip, management_at_vip, others)


def header_lines(services: Services) -> list[str]:
    """For the header: where clients come in, if that is not where they usually do, and where nobody will."""
    behind = (("AMQP", services.amqp_at_vip, AMQP), ("the management", services.management_at_vip, MANAGEMENT))
    others = [f"{name} on {way}" for name, way, usual in behind if way is not None and way != usual]
    found = [f"at the VIP: {', '.join(others)}"] if others else []
    if services.amqp_at_vip is None:
        found.append("AMQP is not behind the VIP: clients of the run know the brokers, and try one after the other")
    if services.others:
        more = len(services.others) - MOST
        shown = ", ".join(services.others[:MOST]) + (f" and {more} more" if more > 0 else "")
        found.append(f"behind the VIP and not judged: {shown}")
    return found


def _of_most(ways: Sequence[tuple[Way, ...]]) -> tuple[Way, ...]:
    """What most brokers have: one that differs is a mistake, and nobody reaches it where the others are reached."""
    return Counter(ways).most_common(1)[0][0]


def servers_elsewhere(
    files: Sequence[ConfigFile],
    environment: Mapping[str, str],
    hosts: Collection[str],
    ports: Collection[int],
    of_plugins: Collection[int] = OF_PLUGINS,
) -> frozenset[str]:
    """ "backend/server" of those that a haproxy has for nobody, and for other services: neither at one of a broker's ports nor, for
    AMQP, at its host. The unchecked links of a chain are among them.

    Beside a broker's server such an address is a mistake, and to be judged, unless it waits for all others to die (``backup``).
    ``hosts``: names and addresses of the brokers, where a database and others may be, too; ``ports``: where they serve AMQP and
    the management, ``of_plugins``: where they may serve more. Nobody else has to be there in a run.
    """
    haproxy, found = haproxy_text(files), set()
    known = {*ports, *USUAL_AMQP, *USUAL_MANAGEMENT}
    sections = sections_in(haproxy, environment) if haproxy else []
    serving = serving_amqp(sections, known)
    for section in (idle := unused_backends(sections)):
        found |= {f"{section.name}/{name}" for server in section.servers for name in server.names}
    for section in (section for section in sections if section not in idle):
        more = None if section in serving else of_plugins
        servers = [(server, _is_a_brokers(server.address, hosts, known, more)) for server in section.servers]
        has_brokers = any(is_a_brokers for _, is_a_brokers in servers)
        for server, is_a_brokers in servers:
            if is_a_brokers is False and (not has_brokers or "backup" in server.options):
                found |= {f"{section.name}/{name}" for name in server.names}
    return frozenset(found).union(unchecked_links(sections))


def _is_a_brokers(
    address: str, hosts: Collection[str], ports: Collection[int], of_plugins: Collection[int] | None
) -> bool | None:
    """Whether a server is at a port where brokers serve, or at a broker's host; None where it can't be told.

    ``of_plugins``: the ports at that host that are a broker's, None for all of them.
    """
    host, _, port = FAMILY.sub("", address).rpartition(":")
    number = int(port) if port.isdecimal() else None
    is_its_host = host in hosts or host.partition(".")[0] in hosts
    if number in ports or (is_its_host and (of_plugins is None or number is None or number in of_plugins)):
        return True
    return False if number is not None and "$" not in host else None


def _behind_the_vip(
    balancers: Sequence[Sequence[Bound]], ways: Sequence[Way], usual: Sequence[int], vip: str, aside: Sequence[Bound]
) -> Way | None:
    """The way that clients of the VIP have on every balancer; in the clear and on the usual port where there are several.

    The usual port where a line can't be read: it may be the one. ``aside``: what is bound at other VIPs; any other
    address that misses the VIP is a mistake, and to be judged.
    """
    local = LOOPBACK if any(one.way_to(ways, usual) for one in aside) else ()
    balancers = [[one for one in its if one not in aside and not one.host.startswith(local)] for its in balancers]
    found = [{way: one for one in of_one if (way := one.way_to(ways, usual))} for of_one in balancers]
    everywhere = [way for way in found[0] if all(way in other for other in found)] or [w for of in found for w in of]
    if not everywhere:
        unread = any(one.port is None for of_one in balancers for one in of_one)
        return Way(usual[0], prefix=ways[0].prefix) if unread else None
    places = {way: one for of_one in reversed(found) for way, one in of_one.items()}

    def turn(way: Way) -> tuple[bool, ...]:
        its = places[way]
        return (
            its.expects_proxy,
            its.asks_certificate,
            its.host not in (*EVERYWHERE, vip),
            way.tls,
            way.port not in usual,
        )

    best = min(everywhere, key=turn)
    _refuse_others_ways(places[best])
    return best


def _refuse_others_ways(bound: Bound) -> None:
    """Those that the run's clients can't take."""
    its, line = bound.file.place(bound.line)
    if bound.expects_proxy:
        raise UserInputError(
            f"service behind the VIP in {its.origin}:{line}",
            "accept-proxy: each client has to begin with the PROXY protocol",
            "a way in for clients themselves: in a run nobody stands before the balancers",
            "take accept-proxy out for this run, or add a bind without it",
        )
    if bound.asks_certificate:
        raise UserInputError(
            f"service behind the VIP in {its.origin}:{line}",
            "verify required: a certificate is asked of each client",
            "a way in by password: clients of the run have no certificate of their own",
            "write 'verify optional' for this run",
        )
