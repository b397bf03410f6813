"""Faults of a path that is temporarily routed through a link proxy: client to VIP, or balancer to broker.

``detoured`` inserts the proxy, and the other faults degrade it. The probes send an AMQP header through the proxy.
"""

from __future__ import annotations

from collections.abc import Callable

from pytest_rmqha.base import dialling
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.base.waiting import seconds
from pytest_rmqha.errors import HarnessError, NoVerdict
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.faults.network import shows_latency
from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.links import STREAMS, Detour
from pytest_rmqha.stack.node import Node


def greeting_after(endpoint: str, timeout: float = 5.0) -> float | None:
    """Return the seconds that ``address:port`` takes to answer the AMQP header, or None if it times out."""
    address, port = endpoint.split(":")
    return dialling.time_greeting(address, int(port), timeout)


def _is_refused(endpoint: str) -> bool:
    address, port = endpoint.split(":")
    return dialling.probe(address, int(port)) == PortState.REFUSED


def detoured(detour: Detour) -> Fault:
    """Route the path through the proxy. Inserting and removing the proxy each interrupt connections once."""

    def is_gone() -> bool:
        try:
            return detour.is_lifted() and greeting_after(detour.target) is not None
        except HarnessError:
            return False

    return Fault(
        title=f"{detour} routed through a link proxy",
        inject=detour.put,
        heal=detour.lift,
        in_effect=lambda: detour.is_in_use() and greeting_after(detour.via) is not None,
        is_gone=is_gone,
        within=seconds(20),
        gone_within=seconds(20),
        targets=(detour.source,),
    )


def cut(detour: Detour, *, silently: bool = False) -> Fault:
    """Close and refuse connections or, with ``silently``, keep them open and drop all data."""
    if silently:
        return _degrade(
            f"{detour} silently cut",
            detour,
            inject=detour.swallow,
            in_effect=lambda: greeting_after(detour.via, timeout=1) is None,
        )
    return _degrade(f"{detour} cleanly cut", detour, inject=detour.close, in_effect=lambda: _is_refused(detour.via))


def slowed(detour: Detour, *, milliseconds: int) -> Fault:
    """Add latency in each direction. The probe checks that the broker's greeting is delayed by one round trip."""
    return _degrade(
        f"{milliseconds} ms on {detour}",
        detour,
        inject=lambda: detour.delay(milliseconds),
        in_effect=lambda: shows_latency(greeting_after(detour.via, timeout=10), milliseconds),
    )


def narrowed(detour: Detour, *, kilobytes_per_second: int) -> Fault:
    """Limit the bandwidth in each direction. The probe queries the proxy, because a limit shows only under load."""
    return _degrade(
        f"{kilobytes_per_second} kB/s on {detour}",
        detour,
        inject=lambda: detour.narrow(kilobytes_per_second),
        in_effect=lambda: len(detour.server.toxics(detour.proxies[0])) == len(STREAMS),
    )


def _degrade(title: str, detour: Detour, inject: Callable[[], object], in_effect: Callable[[], bool]) -> Fault:
    """Return a fault that is healed by restoring the detour's proxy."""
    return Fault(
        title=title,
        inject=inject,
        heal=detour.restore,
        in_effect=in_effect,
        is_gone=lambda: detour.is_clear() and greeting_after(detour.via) is not None,
        within=seconds(15),
        gone_within=seconds(20),
        targets=(detour.source,),
    )


def require_l7_check(balancer: Balancer, broker: Node, address: str) -> None:
    """Raise NoVerdict unless the balancer would notice a dead broker through a detour to its AMQP ``address``."""
    checks = balancer.page.checks()
    servers = balancer.servers_of(broker, broker.services.amqp.port)
    if not servers:
        raise NoVerdict(f"{balancer} has no server at {address}")

    server_checks = {server: checks.get(server) or "no check" for server in sorted(servers)}
    weak_checks = {server: check for server, check in server_checks.items() if not check.startswith("L7")}
    if weak_checks:
        names = ", ".join(f"{server} ({check})" for server, check in weak_checks.items())
        raise NoVerdict(
            f"{balancer} has no L7 health check for {names}: an L4 check through a link proxy always succeeds, "
            "so it would report a dead broker as UP"
        )
