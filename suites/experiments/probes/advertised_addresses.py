"""Finds out whether stream clients can reach the address that each broker advertises to them.

Only addresses of the stack are dialled. Any other may be a production host.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from experiments.probes.plugin_ports import (
    Brokers,
    PluginPort,
    explain_refusal,
    find_unanswered,
    make_direct_port,
    resolve_advertised,
)
from experiments.probes.running_listeners import AdvertisedAddress, RunningBroker
from pytest_rmqha.config.diagnosis.suspects import locate
from pytest_rmqha.config.loading.broker_routes import ProxyRoute
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.plugin_listeners import find_plugin_setting, is_own_machine
from pytest_rmqha.model.client_protocols import ClientProtocol, ListenerKind
from pytest_rmqha.testing import KNOWN_RISK, NOT_TESTED, TESTED, Budget, Location, Note, Stage

FIX = "Advertise a host and a port at which clients reach this broker's stream listener."


@dataclass
class AdvertisedAddresses:
    """The advertised addresses that have answered, and what is wrong with the others."""

    answered: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    locations: list[Location] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)

    def add_answer(self, name: str, port: PluginPort) -> None:
        self.answered.append(name)
        self.notes.append(Note(TESTED, "answered a stream client", (name,)))
        if port.greeting.sends_proxy:
            self.notes.append(Note(KNOWN_RISK, "it answers only clients that send a PROXY header", (name,)))


def try_advertised_addresses(
    stage: Stage, brokers: Brokers, routes: Sequence[ProxyRoute], entry_ports: Sequence[PluginPort], within: Budget
) -> AdvertisedAddresses:
    """Greet each advertised address that lies inside the stack, while every broker is up."""
    result = AdvertisedAddresses()

    def add_problem(broker: RunningBroker, advertised: AdvertisedAddress, problem: str) -> None:
        result.problems.append(f"{broker.node} advertises {advertised} to stream clients, {problem}")
        result.locations += _locate_settings(stage, broker, advertised)

    trials = []
    for broker in brokers.values():
        for advertised in broker.list_advertised():
            addresses = resolve_advertised(stage, advertised.host)
            if is_own_machine(advertised.host):
                add_problem(broker, advertised, "which leads each client to its own machine")
            elif not addresses:
                reason = "it is outside the stack, so it was not dialled"
                result.notes.append(Note(NOT_TESTED, reason, (_name(broker, advertised),)))
            elif _is_other_service(addresses[0], advertised.port, brokers, routes, stage.stack.topology.vip):
                add_problem(broker, advertised, "where another service listens")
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
            add_problem(broker, advertised, f"which does not answer ({failure.reason})")
    return result


def _name(broker: RunningBroker, advertised: AdvertisedAddress) -> str:
    return f"stream address {advertised}, which {broker.node} advertises"


def _is_other_service(address: str, port: int, brokers: Brokers, routes: Sequence[ProxyRoute], vip: str | None) -> bool:
    """Return whether the port is known to serve something, but not streams. It is then left untouched."""
    kinds = []
    for broker in brokers.values():
        if broker.node.address == address and port in broker.listeners:
            kinds.append(broker.listeners[port])
    for source in routes:
        if address in (vip, source.proxy.address) and source.route.port == port:
            kinds.append(source.kind)
    return bool(kinds) and not any(kind and kind.protocol is ClientProtocol.STREAM for kind in kinds)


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
