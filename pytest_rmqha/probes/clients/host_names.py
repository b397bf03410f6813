"""Imitates DNS for the load client, through its /etc/hosts."""

from __future__ import annotations

from pytest_rmqha.scenarios.stage import Stage
from pytest_rmqha.stack.cluster import Node


def write_hosts(stage: Stage, names: dict[str, tuple[Node, ...]]) -> None:
    """Replace the load client's ``.rmqha`` host entries. The file is a mount, so it is written in place."""
    entries = ""
    for name, nodes in names.items():
        for node in nodes:
            entries += f"{node.address} {name}\\n"
    commands = [
        "echo 'multi on' >/etc/host.conf",  # resolve a name to all its addresses, not only to the first
        "grep -v '\\.rmqha$' /etc/hosts >/tmp/hosts",
        f"printf '{entries}' >>/tmp/hosts",
        "cat /tmp/hosts >/etc/hosts",
    ]
    stage.stack.client.run("sh", "-c", "; ".join(commands))
