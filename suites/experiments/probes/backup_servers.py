"""Recognises active/passive setups, in which HAProxy lists some brokers as ``backup`` servers."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.config.haproxy.parser import find_backup_servers
from pytest_rmqha.config.source.config_file import join_haproxy_configs
from pytest_rmqha.testing import Balancer, Node, Stage


def backup_brokers(stage: Stage) -> tuple[Node, ...]:
    """Return the brokers whose AMQP servers are all backups on every balancer that clients reach."""
    balancers = stage.find_serving_balancers()
    if not balancers:
        return ()

    backups = []
    for node in stage.cluster.nodes:
        if all(_is_backup(stage, balancer, node) for balancer in balancers):
            backups.append(node)
    return tuple(backups)


def describe_unready(stage: Stage, standby: Sequence[Node]) -> tuple[str, ...]:
    """Describe each backup broker that a balancer could not route clients to."""
    problems = []
    for balancer in stage.balancers:
        for node in standby:
            states = balancer.sees(node)
            if states != {"UP"}:
                description = ", ".join(sorted(states)) or "missing"
                problems.append(f"{balancer} reports {node} as {description}")
    return tuple(problems)


def sole_active_broker(stage: Stage) -> Node | None:
    """Return the only active broker if all others are backups, or None."""
    standby = backup_brokers(stage)
    serving = [node for node in stage.cluster.nodes if node not in standby]
    return serving[0] if standby and len(serving) == 1 else None


def _is_backup(stage: Stage, balancer: Balancer, node: Node) -> bool:
    files = stage.stack.config_files[balancer.service]
    backups: set[str] = set()
    for file in join_haproxy_configs(files):
        backups.update(find_backup_servers(file))
    servers = balancer.servers_of(node, node.services.amqp.port)
    return bool(servers) and servers <= backups
