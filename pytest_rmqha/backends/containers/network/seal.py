"""Verifies from interfaces, routes and rules that no packet can leave a run's network."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from pytest_rmqha.errors import ToolFailed

REPORT = "ip -j link show up; ip -j route show table all; ip -j rule; cat /proc/sys/net/ipv4/ip_forward"
"""Prints four lines of JSON: the interfaces, the routes, the routing rules, and whether packets are forwarded."""
DEFAULT_TABLES = ("local", "main", "default")


@dataclass(frozen=True)
class Namespace:
    """A network namespace: the output of ``REPORT`` in it, and the interfaces and the gateway that the run gave it."""

    name: str
    report: str
    interfaces: Collection[str]
    gateway: str = ""


def require_sealed(namespaces: Iterable[Namespace]) -> None:
    """Raise ToolFailed with every way in which a packet could leave these namespaces."""
    leaks = []
    for namespace in namespaces:
        leaks += [f"{namespace.name} {leak}" for leak in _find_leaks(namespace)]
    if leaks:
        raise ToolFailed(
            f"the run's network is not sealed, so nothing was started in it: {'; '.join(leaks)}. "
            "Use a Docker engine that gives a container with '--network none' no interface but loopback"
        )


def _find_leaks(namespace: Namespace) -> Iterator[str]:
    try:
        links, routes, rules, forwards = map(json.loads, namespace.report.splitlines())
    except ValueError:
        yield "did not report its interfaces, routes and rules"
        return

    present = {link["ifname"] for link in links if "ifname" in link}
    expected = {"lo", *namespace.interfaces}
    for name in sorted(present - expected):
        yield f"has the interface {name}"
    for name in sorted(expected - present):
        yield f"lacks the interface {name}"

    for route in routes:
        has_foreign_gateway = route.get("gateway", namespace.gateway) != namespace.gateway
        has_foreign_interface = route.get("dev", "lo") not in expected
        if has_foreign_gateway or has_foreign_interface:
            next_hop = route.get("gateway") or route.get("dev")
            yield f"has a route to {route.get('dst')} through {next_hop}"

    for rule in rules:
        if rule.get("table") not in DEFAULT_TABLES:
            yield f"has a rule for table {rule.get('table')}"
    if forwards:
        yield "forwards packets"
