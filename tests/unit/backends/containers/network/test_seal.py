"""A namespace counts as sealed only if its interfaces, routes and rules show no way out."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pytest_rmqha.backends.containers.network.seal import Namespace, require_sealed
from pytest_rmqha.errors import ToolFailed

GATEWAY = "198.18.40.1"
LINKS = [{"ifname": "lo"}, {}, {"ifname": "ens192"}]  # ip prints an empty object for an interface that is down
ROUTES = [
    {"dst": "default", "gateway": GATEWAY, "dev": "ens192"},
    {"dst": "198.18.40.0/24", "dev": "ens192"},
    {"type": "local", "dst": "127.0.0.0/8", "dev": "lo", "table": "local"},
]
RULES = [{"table": table} for table in ("local", "main", "default")]


def report(**changes: Any) -> str:
    parts = {"links": LINKS, "routes": ROUTES, "rules": RULES, "forwards": 0, **changes}
    return "".join(f"{json.dumps(part)}\n" for part in parts.values())


@pytest.mark.parametrize(
    ("output", "leak"),
    [
        (report(links=[*LINKS, {"ifname": "eth1"}]), "has the interface eth1"),
        (report(links=LINKS[:1]), "lacks the interface ens192"),
        (
            report(routes=[*ROUTES, {"dst": "198.19.0.0/16", "gateway": "198.18.40.2", "dev": "ens192"}]),
            "has a route to 198.19.0.0/16 through 198.18.40.2",
        ),
        (
            report(routes=[*ROUTES, {"dst": "default", "dev": "tun0", "table": "7"}]),
            "has a route to default through tun0",
        ),
        (report(rules=[*RULES, {"table": "7"}]), "has a rule for table 7"),
        (report(forwards=1), "forwards packets"),
        ("", "did not report its interfaces, routes and rules"),
        (report().partition("\n")[2], "did not report its interfaces, routes and rules"),
        ("ip: invalid option -j\n" * 4, "did not report its interfaces, routes and rules"),
    ],
    ids=["interface", "no interface", "gateway", "device", "rule", "forwarding", "empty", "incomplete", "not JSON"],
)
def test_each_leak_is_refused_and_a_sealed_host_is_not_named(output: str, leak: str) -> None:
    hosts = [Namespace("host a", report(), {"ens192"}, GATEWAY), Namespace("host b", output, {"ens192"}, GATEWAY)]
    require_sealed(hosts[:1])

    with pytest.raises(ToolFailed) as refusal:
        require_sealed(hosts)

    assert f"nothing was started in it: host b {leak}. Use" in str(refusal.value)


def test_gateway_route_is_refused_in_a_namespace_without_a_gateway() -> None:
    with pytest.raises(ToolFailed, match=f"the switch has a route to default through {GATEWAY}"):
        require_sealed([Namespace("the switch", report(), {"ens192"})])
