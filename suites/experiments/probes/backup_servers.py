"""Brokers that wait behind ``backup`` until the one that serves everybody dies: high availability, too."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.balancers import Balancer
from pytest_rmqha.cluster import Node
from pytest_rmqha.config.haproxy.parser import waiting_servers
from pytest_rmqha.config.source.config_file import haproxy_texts
from pytest_rmqha.lease import Stage


def waiting_brokers(stage: Stage) -> tuple[Node, ...]:
    """Those that get a client of the VIP only when every other broker is down: all their AMQP servers are backups there."""
    holders = stage.vip.holders()
    return tuple(node for node in stage.cluster.nodes if holders and all(_waits(stage, b, node) for b in holders))


def not_ready(stage: Stage, waiting: Sequence[Node]) -> tuple[str, ...]:
    """Sentences: whom a balancer could not send anybody to if the one that serves died now."""
    return tuple(
        f"{balancer} has {node} {', '.join(sorted(seen)) or 'not at all'}"
        for balancer in stage.balancers
        for node in waiting
        if (seen := balancer.sees(node)) != {"UP"}
    )


def the_one_that_serves(stage: Stage) -> Node | None:
    """The only broker that does not wait, if the others do."""
    waiting = waiting_brokers(stage)
    serving = [node for node in stage.cluster.nodes if node not in waiting]
    return serving[0] if waiting and len(serving) == 1 else None


def _waits(stage: Stage, balancer: Balancer, node: Node) -> bool:
    files = stage.stack.config_files[balancer.service]
    backups = {server for text in haproxy_texts(files) for server in waiting_servers(text)}
    servers = balancer.servers_of(node, node.services.amqp.port)
    return bool(servers) and servers <= backups
