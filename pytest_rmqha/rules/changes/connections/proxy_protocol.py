"""Finds the listeners for which brokers and proxies both begin, or both cease, to use the PROXY protocol.

Each state works by itself. But no broker accepts connections both with and without the header, so a mixed one fails.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.formats.route import RouteServer
from pytest_rmqha.model.findings.loss import Loss, QuotedLine
from pytest_rmqha.rules.changes.connections.entrances import Demand, list_proxy_entrances, map_listeners
from pytest_rmqha.rules.changes.connections.proxy import get_route
from pytest_rmqha.rules.changes.revision import Revision


class _HeaderUse(NamedTuple):
    """What a listener and all proxies in front of it agree on. ``line`` turns the header on in the brokers."""

    has_header: bool
    line: QuotedLine | None


def find_switched_proxy_protocol(deployed: Revision, tested: Revision) -> Iterator[Loss]:
    switches = map_switches(deployed.files, tested.files)
    for is_added in (True, False):
        ports = sorted(port for port, (_old, new) in switches.items() if new.has_header == is_added)
        if not ports:
            continue
        old, new = switches[ports[0]]
        place = f"port {', '.join(map(str, ports))}"
        verb = "begin" if is_added else "cease"
        yield Loss(
            subject=f"PROXY protocol from the balancers to {place}: {'off -> on' if is_added else 'on -> off'}",
            text=(
                f"the balancers and the brokers {verb} to use the PROXY protocol on {place}. "
                "The new files agree with each other, but not with the deployed ones, so the danger is the rollout"
            ),
            example="while only one of a balancer and a broker has its new file, no client gets from one to the other",
            before=old.line,
            after=new.line,
        )


def map_switches(deployed: Configuration, tested: Configuration) -> dict[int, tuple[_HeaderUse, _HeaderUse]]:
    """Return by the brokers' port what both sides agree on before and after the change, if that differs."""
    old = _map_header_uses(deployed)
    new = _map_header_uses(tested)
    ports = [port for port in old.keys() & new.keys() if old[port].has_header != new[port].has_header]
    return {port: (old[port], new[port]) for port in ports}


def _map_header_uses(files: Configuration) -> dict[int, _HeaderUse]:
    listeners = map_listeners(files)
    servers: list[RouteServer] = []
    for proxy in files.topology.balancers:
        for entrance in list_proxy_entrances(files, proxy.service, listeners):
            servers += get_route(entrance).servers

    uses = {}
    for port, listener in listeners.items():
        has_header = Demand.PROXY_HEADER in listener.demands
        if {server.sends_proxy for server in servers if server.port == port} == {has_header}:
            uses[port] = _HeaderUse(has_header, listener.demands.get(Demand.PROXY_HEADER))
    return uses
