"""The names and addresses under which a client inside the stack reaches the cluster."""

from __future__ import annotations

from collections.abc import Iterable

from pytest_rmqha.stack.balancers import Balancer
from pytest_rmqha.stack.node import Node
from pytest_rmqha.stack.vip import Vip


def list_host_names(nodes: Iterable[Node], proxies: Iterable[Balancer], vip: Vip | None) -> set[str]:
    names = {vip.address} if vip else set()
    for node in nodes:
        names |= {node.service, node.hostname, node.name.partition("@")[2], node.address}
    for proxy in proxies:
        names |= {str(proxy), proxy.address}
    return names
