"""Faults of a path that is temporarily routed through a link proxy: client to VIP, or balancer to broker.

``detoured`` inserts the proxy, and the other faults degrade it. The probes send an AMQP header through the proxy.
"""

from __future__ import annotations

from collections.abc import Callable

from pytest_rmqha import dialling
from pytest_rmqha.errors import HarnessError
from pytest_rmqha.faults.fault import Fault
from pytest_rmqha.links import Detour
from pytest_rmqha.waiting import seconds


def greeting_after(endpoint: str, timeout: float = 5.0) -> float | None:
    """Return the seconds that ``address:port`` takes to answer the AMQP header, or None if it does not answer in time."""
    address, port = endpoint.split(":")
    return dialling.time_greeting(address, int(port), timeout)


def _is_refused(endpoint: str) -> bool:
    address, port = endpoint.split(":")
    return dialling.probe(address, int(port)) == "refused"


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
            f"{detour} silently cut", detour, detour.swallow, lambda: greeting_after(detour.via, timeout=1) is None
        )
    return _degrade(f"{detour} cleanly cut", detour, detour.close, lambda: _is_refused(detour.via))


def slowed(detour: Detour, *, milliseconds: int) -> Fault:
    """Add latency in each direction. The probe checks that the broker's greeting is delayed by one round trip."""
    return _degrade(
        f"{milliseconds} ms on {detour}",
        detour,
        lambda: detour.delay(milliseconds),
        lambda: (greeting_after(detour.via, timeout=10) or 0.0) >= 1.8 * milliseconds / 1000,
    )


def narrowed(detour: Detour, *, kilobytes_per_second: int) -> Fault:
    """Limit the bandwidth in each direction. The probe queries the proxy, because a limit shows only under load."""
    return _degrade(
        f"{kilobytes_per_second} kB/s on {detour}",
        detour,
        lambda: detour.narrow(kilobytes_per_second),
        lambda: len(detour.server.toxics(detour.proxies[0])) == 2,
    )


def _degrade(title: str, detour: Detour, inject: Callable[[], object], in_effect: Callable[[], bool]) -> Fault:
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
