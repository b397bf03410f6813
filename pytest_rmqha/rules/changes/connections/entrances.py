"""Lists the messaging ports that the brokers and the proxies offer, and what each demands of a client."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.local_proxies import find_local_proxies
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.routes import read_routes
from pytest_rmqha.formats.keepalived.vrrp import VrrpInstance, normalise_address, read_balancers
from pytest_rmqha.formats.nginx.nginx_routes import read_nginx_routes
from pytest_rmqha.formats.rabbitmq.messaging_listeners import AMQP, MessagingListener, read_messaging_listeners
from pytest_rmqha.formats.route import PortRoute
from pytest_rmqha.model.client_protocols import KINDS_BY_USUAL_PORT
from pytest_rmqha.model.findings.loss import QuotedLine
from pytest_rmqha.model.topology import HAPROXY
from pytest_rmqha.rules.changes.connections.hosts import quote_setting
from pytest_rmqha.rules.changes.revision import quote_line

OWN_ADDRESS = ""
"""Stands for the address of the member itself."""
USUAL_PROTOCOLS = {5672: AMQP, 5671: AMQP} | {port: str(kind.protocol) for port, kind in KINDS_BY_USUAL_PORT.items()}


class Demand(StrEnum):
    """What a port demands of its clients, worded to follow "needs"."""

    TLS = "TLS"
    TLS_13 = "TLS 1.3"
    PLAIN = "a connection without TLS"
    CERTIFICATE = "a client certificate"
    PROXY_HEADER = "a PROXY header"
    NO_PROXY_HEADER = "a connection without a PROXY header"


@dataclass(frozen=True, kw_only=True)
class Entrance:
    """A port on which a client can reach a broker."""

    protocol: str
    port: int
    address: str | None = None
    """A VIP or ``OWN_ADDRESS``. None stands for all addresses of the member."""
    demands: Mapping[Demand, QuotedLine | None]
    """Each with its own line, if that is not the one of the port."""
    line: QuotedLine | None
    route: PortRoute | None = field(default=None, repr=False)

    @property
    def name(self) -> str:
        return f"{self.protocol} with TLS" if Demand.TLS in self.demands else self.protocol


def list_broker_entrances(files: Configuration, service: str) -> list[Entrance]:
    """Return the listeners that other hosts can reach."""
    return [_enter(listener) for listener in read_messaging_listeners(files.members[service]) if not listener.is_local]


def _enter(listener: MessagingListener) -> Entrance:
    demands: dict[Demand, QuotedLine | None] = {Demand.TLS if listener.tls else Demand.PLAIN: None}
    if listener.certificate_setting:
        demands[Demand.CERTIFICATE] = quote_setting(listener.certificate_setting)
    if listener.tls13_setting:
        demands[Demand.TLS_13] = quote_setting(listener.tls13_setting)
    header = Demand.PROXY_HEADER if listener.proxy_setting else Demand.NO_PROXY_HEADER
    demands[header] = quote_setting(listener.proxy_setting)
    return Entrance(
        protocol=listener.protocol, port=listener.port, demands=demands, line=quote_setting(listener.setting)
    )


def map_listeners(files: Configuration) -> dict[int, Entrance]:
    """Return the listeners of all brokers by port, including those that only a proxy on their host can reach."""
    listeners: dict[int, Entrance] = {}
    for broker in files.brokers.values():
        for listener in read_messaging_listeners(broker):
            listeners.setdefault(listener.port, _enter(listener))
    return listeners


def map_vips(files: Configuration) -> dict[str, QuotedLine | None]:
    """Return each VIP with its line."""
    proxies = files.topology.balancers
    members = {proxy.service: files.members[proxy.service] for proxy in proxies}
    vips: dict[str, QuotedLine | None] = {}
    for vrrp in read_balancers(members, {proxy.service: proxy.hostname for proxy in proxies}).values():
        for instance in vrrp.instances:
            for vip in sorted(instance.vips):
                vips.setdefault(vip, _cite_vip(vip, instance))
    if files.topology.vip:
        vips.setdefault(files.topology.vip, None)
    return vips


def _cite_vip(vip: str, instance: VrrpInstance) -> QuotedLine:
    """Cite the first line after the instance's heading that begins with the address, or else that heading."""
    file = instance.line.file
    for number in range(instance.line.number + 1, len(file.lines) + 1):
        if file.lines[number - 1].replace("/", " ").split()[:1] == [vip]:
            return quote_own_line(file, number)
    return quote_line(file, instance.line.number, f"vrrp_instance {instance.name}")


def list_proxy_entrances(files: Configuration, service: str, listeners: Mapping[int, Entrance]) -> list[Entrance]:
    """Return the ports of a proxy that lead to one of the brokers' ``listeners``."""
    vips = map_vips(files)
    entrances = []
    for route in _read_routes(files, service):
        if route.blocked_by:
            continue
        for protocol, listener in _find_destinations(route, listeners).items():
            entrance = Entrance(
                protocol=protocol,
                port=route.port,
                address=_identify_address(route.host, vips),
                demands=_list_demands(route, listener),
                line=quote_own_line(route.file, route.line),
                route=route,
            )
            entrances.append(entrance)
    return entrances


def map_blocking_lines(files: Configuration, service: str) -> dict[int, QuotedLine]:
    """Return by port of a proxy a line because of which the servers behind it get no clients."""
    return {route.port: quote_line(*route.blocked_by) for route in _read_routes(files, service) if route.blocked_by}


def _read_routes(files: Configuration, service: str) -> Iterator[PortRoute]:
    proxy = next(proxy for proxy in files.topology.balancers if proxy.service == service)
    if proxy.program == HAPROXY:
        yield from read_routes(files.members[service], dict(proxy.environment))
    else:
        yield from read_nginx_routes(files.members[service])


def list_local_entrances(files: Configuration, service: str) -> list[Entrance]:
    """Return the AMQP ports of a proxy whose clients run on its own host."""
    ports = find_local_proxies(files.topology, files.members).get(service, ())
    return [
        Entrance(protocol=AMQP, port=port.port, demands={}, line=quote_own_line(port.file, port.line))
        for port in ports
        if port.is_amqp
    ]


def _find_destinations(route: PortRoute, listeners: Mapping[int, Entrance]) -> dict[str, Entrance | None]:
    """Return the listeners behind a route by protocol. If its servers are unknown, its own port has to tell."""
    ports = [server.port for server in route.servers if server.port is not None]
    if ports:
        return {listeners[port].protocol: listeners[port] for port in ports if port in listeners}
    return {USUAL_PROTOCOLS[route.port]: None} if route.port in USUAL_PROTOCOLS else {}


def _identify_address(host: str, vips: Mapping[str, object]) -> str | None:
    try:
        address = ipaddress.ip_address(host.strip("[]"))
    except ValueError:  # an asterisk, or a name that may stand for any address
        return None
    if address.is_unspecified:
        return None
    name = normalise_address(str(address))
    return name if name in vips else OWN_ADDRESS


def _list_demands(route: PortRoute, listener: Entrance | None) -> dict[Demand, QuotedLine | None]:
    demands: dict[Demand, QuotedLine | None] = {}
    if route.tls is not None:
        demands[Demand.TLS if route.tls else Demand.PLAIN] = None
    elif listener:  # the proxy passes the client's bytes on
        passed_on = (Demand.TLS, Demand.TLS_13, Demand.PLAIN, Demand.CERTIFICATE)
        demands = {demand: line for demand, line in listener.demands.items() if demand in passed_on}
    if route.requires_certificate:
        demands[Demand.CERTIFICATE] = None
    if route.tls13_line:
        demands[Demand.TLS_13] = quote_own_line(route.file, route.tls13_line)
    demands[Demand.PROXY_HEADER if route.expects_proxy else Demand.NO_PROXY_HEADER] = None
    return demands


def quote_own_line(file: ConfigFile, number: int) -> QuotedLine:
    """Cite a line of a proxy's file as it is written."""
    return quote_line(file, number, file.lines[number - 1])
