"""Verifies from interfaces, routes and rules that no packet can leave a run's network."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from pytest_rmqha.errors import ToolFailed

REPORT = "ip -j link show up; ip -j route show table all; ip -j rule; cat /proc/sys/net/ipv4/ip_forward"
DEFAULT_TABLES = ("local", "main", "default")


@dataclass(frozen=True)
class Namespace:
    """A network namespace: the output of ``REPORT`` in it, and the interfaces and the gateway that the run gave it."""

    name: str
    report: str
    interfaces: Collection[str]
    gateway: str = ""


def require_sealed(namespaces: Iterable[Namespace]) -> None:
    leaks = [f"{namespace.name} {leak}" for namespace in namespaces for leak in _find_leaks(namespace)]
    if leaks:
        raise ToolFailed(
            f"the run's network is not sealed, so nothing was started in it: {'; '.join(leaks)}. Use a Docker engine that "
            "gives a container with '--network none' no interface but loopback"
        )


def _find_leaks(namespace: Namespace) -> Iterator[str]:
    try:
        links, routes, rules, forwards = map(json.loads, namespace.report.splitlines())
    except ValueError:
        yield "did not report its interfaces, routes and rules"
        return
    found = {link["ifname"] for link in links if "ifname" in link}
    expected = {"lo", *namespace.interfaces}
    yield from (f"has the interface {name}" for name in sorted(found - expected))
    yield from (f"lacks the interface {name}" for name in sorted(expected - found))
    for route in routes:
        if route.get("gateway", namespace.gateway) != namespace.gateway or route.get("dev", "lo") not in expected:
            yield f"has a route to {route.get('dst')} through {route.get('gateway') or route.get('dev')}"
    yield from (
        f"has a rule for table {rule.get('table')}" for rule in rules if rule.get("table") not in DEFAULT_TABLES
    )
    if forwards:
        yield "forwards packets"
