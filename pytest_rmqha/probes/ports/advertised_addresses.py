"""Finds out whether stream clients can reach the address that each broker advertises to them.

Only addresses of the stack are dialled. Any other may be a production host.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.deployment.facts.broker_routes import ProxyRoute, resolve
from pytest_rmqha.formats.findings import locate
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.formats.rabbitmq.plugin_listeners import find_plugin_setting, is_own_machine
from pytest_rmqha.formats.route import RouteServer
from pytest_rmqha.model.client_protocols import ClientProtocol, ListenerKind
from pytest_rmqha.model.findings.notes import KNOWN_RISK, NOT_TESTED, TESTED, Note
from pytest_rmqha.probes.ports.plugin_ports import (
    Brokers,
    PluginPort,
    explain_refusal,
    find_unanswered,
    make_direct_port,
    resolve_advertised,
)
from pytest_rmqha.probes.ports.running_listeners import AdvertisedAddress, RunningBroker
from pytest_rmqha.scenarios.stage import Stage

FIX = "Advertise a host and a port at which clients reach this broker's stream listener."
IS_OUTSIDE = "it is outside the stack, so it was not dialled"
IS_UNREAD = "the proxy's files do not show where it leads, so it was not dialled"


@dataclass
class AdvertisedAddresses:
    """The advertised addresses that have answered, and what is wrong with the others."""

    answered: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    locations: list[Location] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    failed_brokers: list[str] = field(default_factory=list)

    def add_problem(self, stage: Stage, broker: RunningBroker, advertised: AdvertisedAddress, problem: str) -> None:
        self.problems.append(f"{broker.node} advertises {advertised} to stream clients, {problem}")
        self.failed_brokers.append(str(broker.node))
        self.locations += _locate_settings(stage, broker, advertised)

    def add_answer(self, name: str, port: PluginPort) -> None:
        self.answered.append(name)
        self.notes.append(Note(TESTED, "answered a stream client", (name,)))
        if port.greeting.sends_proxy:
            self.notes.append(Note(KNOWN_RISK, "it answers only clients that send a PROXY header", (name,)))


@dataclass(frozen=True)
class _Endpoint:
    """What is known to listen at an address and a port: brokers, by their service, and routes of the proxies."""

    listeners: dict[str, ListenerKind | None]
    routes: list[ProxyRoute]

    @property
    def kinds(self) -> list[ListenerKind | None]:
        return [*self.listeners.values(), *(source.kind for source in self.routes)]

    @property
    def serves_streams(self) -> bool:
        return any(_is_stream(kind) for kind in self.kinds)


def try_advertised_addresses(
    stage: Stage, brokers: Brokers, routes: Sequence[ProxyRoute], entry_ports: Sequence[PluginPort], within: Budget
) -> AdvertisedAddresses:
    """Greet each advertised address that lies inside the stack, while every broker is up."""
    result = AdvertisedAddresses()

    trials = []
    for broker in brokers.values():
        for advertised in broker.list_advertised(routes):
            addresses = resolve_advertised(stage, advertised.host)
            endpoint = _find_endpoint(stage, addresses[0], advertised.port, brokers, routes) if addresses else None
            if is_own_machine(advertised.host):
                result.add_problem(stage, broker, advertised, "which leads each client to its own machine")
            elif endpoint is None:
                result.notes.append(Note(NOT_TESTED, IS_OUTSIDE, (_name(broker, advertised),)))
            elif not endpoint.serves_streams and any(_is_unread(stage, source, brokers) for source in endpoint.routes):
                result.notes.append(Note(NOT_TESTED, IS_UNREAD, (_name(broker, advertised),)))
            elif problem := _describe_wrong_destination(stage, broker, endpoint, brokers):
                result.add_problem(stage, broker, advertised, problem)
            else:
                trials.append((broker, advertised, _make_port(broker, advertised, addresses[0], brokers, entry_ports)))

    failures = find_unanswered(stage, [port for _, _, port in trials], within)
    for broker, advertised, port in trials:
        name = _name(broker, advertised)
        failure = failures.get(port)
        if failure is None:
            result.add_answer(name, port)
        elif excuse := explain_refusal(port, failure):
            result.notes.append(Note(NOT_TESTED, excuse, (name,)))
        else:
            result.add_problem(stage, broker, advertised, f"which does not answer ({failure.reason})")
    return result


def _name(broker: RunningBroker, advertised: AdvertisedAddress) -> str:
    return f"stream address {advertised}, which {broker.node} advertises"


def _is_stream(kind: ListenerKind | None) -> bool:
    return kind is not None and kind.protocol is ClientProtocol.STREAM


def _find_endpoint(stage: Stage, address: str, port: int, brokers: Brokers, routes: Sequence[ProxyRoute]) -> _Endpoint:
    listeners = {}
    for service, broker in brokers.items():
        if broker.node.address == address and port in broker.listeners and port not in broker.loopback_ports:
            listeners[service] = broker.listeners[port]
    vip = stage.stack.topology.vip
    own_routes = [source for source in routes if address in (vip, source.proxy.address) and source.route.port == port]
    return _Endpoint(listeners, own_routes)


def _is_unread(stage: Stage, source: ProxyRoute, brokers: Brokers) -> bool:
    """Return whether a route may end at a stream listener that its files do not show."""
    servers = source.route.servers
    if not servers or any(server.port is None for server in servers):
        return True
    others = [server for server in servers if server not in source.servers.values()]
    return not all(_is_elsewhere(stage, server, brokers) for server in others)


def _is_elsewhere(stage: Stage, server: RouteServer, brokers: Brokers) -> bool:
    """Return whether a server that was not recognised as a broker is known to be another service."""
    if is_own_machine(server.host) or resolve(server.host, stage.stack.topology):
        return False  # it may be a further proxy
    try:
        ipaddress.ip_address(server.host)
    except ValueError:  # a name or a variable, which may stand for a broker
        stream_ports: list[int] = []
        for broker in brokers.values():
            stream_ports += [port for port, kind in broker.listeners.items() if _is_stream(kind)]
        return server.port not in stream_ports
    return True


def _describe_wrong_destination(stage: Stage, advertiser: RunningBroker, endpoint: _Endpoint, brokers: Brokers) -> str:
    """Return the problem if an endpoint leads to another service, or only to another broker, or else ""."""
    if endpoint.kinds and not endpoint.serves_streams:
        return "where another service listens"

    destinations = [] if endpoint.routes else [set(endpoint.listeners)]
    for proxy in stage.stack.topology.balancers:
        routes = [source for source in endpoint.routes if source.proxy == proxy]
        if not any(_is_unread(stage, source, brokers) for source in routes):
            # The routes of one port may select a broker by its host name.
            destinations.append({service for source in routes for service in source.servers})

    for services in destinations:
        if len(services) == 1 and advertiser.node.service not in services:
            return f"which leads only to {services.pop()}"
    return ""


def _make_port(
    broker: RunningBroker,
    advertised: AdvertisedAddress,
    address: str,
    brokers: Brokers,
    entry_ports: Sequence[PluginPort],
) -> PluginPort:
    for port in entry_ports:
        is_same = port.addresses == (address,) and port.number == advertised.port
        if is_same and port.source and port.protocol is ClientProtocol.STREAM:
            # Behind a proxy that terminates TLS, a broker advertises its plain address to clients that use TLS.
            return replace(port, greeting=replace(port.greeting, tls=port.greeting.tls or advertised.tls))

    kind = ListenerKind(ClientProtocol.STREAM, advertised.tls)
    for target in brokers.values():
        if target.node.address == address:
            return make_direct_port(target, advertised.port, kind)

    # A proxy's address, at which the port is missing or its files were not read.
    port = make_direct_port(broker, advertised.port, kind)
    return replace(port, addresses=(address,), greeting=replace(port.greeting, sends_proxy=False))


def _locate_settings(stage: Stage, broker: RunningBroker, advertised: AdvertisedAddress) -> list[Location]:
    """Return the lines that set the address. The port does not matter if the host is a loopback one."""
    settings = read_settings(stage.stack.config_files[broker.node.service])
    infix = "tls_" if advertised.tls else ""
    host = find_plugin_setting(settings, ClientProtocol.STREAM, f"advertised_{infix}host")
    if host is None:
        host = find_plugin_setting(settings, ClientProtocol.STREAM, "advertised_host")
    port = None
    if not is_own_machine(advertised.host):
        port = find_plugin_setting(settings, ClientProtocol.STREAM, f"advertised_{infix}port")

    locations = []
    for setting in filter(None, (host, port)):
        locations.append(locate(setting.file, setting.line, f"{setting.key} = {setting.value}", why="", fix=FIX))
    return locations or [Location("rabbitmq.conf", text=f"no stream.advertised_{infix}host", fix=FIX)]
