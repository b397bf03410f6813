"""Saves the masked logs and state of every member after a failure. A source that fails leaves its error instead."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from pytest_rmqha.errors import HarnessError
from pytest_rmqha.model.protocols import ServiceControl
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.stack.cluster import Cluster
from pytest_rmqha.stack.node import Node

BALANCER_COMMANDS = {
    "haproxy-stat.txt": "echo 'show stat' | socat - UNIX-CONNECT:/run/haproxy/admin.sock",
    "haproxy-servers.txt": "echo 'show servers state' | socat - UNIX-CONNECT:/run/haproxy/admin.sock",
    "addresses.txt": "ip addr; ip neigh; nft list ruleset",
    "processes.txt": "ps -C haproxy,keepalived,nginx -o pid,ppid,stat,etime,args",
    "notify.log": "cat /var/log/keepalived/notify.log",
}
API_PATHS = ("nodes", "overview", "queues", "connections", "policies")


def collect(
    engine: ServiceControl,
    topology: Topology,
    cluster: Cluster,
    folder: Path,
    mask: Callable[[str], str],
    error: str,
    *,
    logs_only: bool = False,
    earlier: Mapping[str, str] | None = None,
) -> None:
    """Write error.txt and one file per member and source. ``earlier`` holds the logs of replaced containers."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "error.txt").write_text(mask(error))

    def save(name: str, read: Callable[[], str]) -> None:
        try:
            text = read()
        except (HarnessError, KeyError, OSError) as error:
            text = f"could not be collected: {type(error).__name__}: {error}\n"
        (folder / name).write_text(mask(text))

    services = engine.services()
    for service in services:
        save(f"{service}-log.txt", partial(engine.logs, service))
    for service, log in (earlier or {}).items():
        (folder / f"{service}-log-before.txt").write_text(mask(log))
    save("states.txt", lambda: "\n".join(f"{service} {engine.state(service)}" for service in services))
    if logs_only:
        return

    for balancer in topology.balancers:
        for name, script in BALANCER_COMMANDS.items():
            save(f"{balancer.service}-{name}", partial(_run_script, engine, balancer.service, script))
    for node in cluster.nodes:
        for path in API_PATHS:
            save(f"{node}-{path}.json", partial(_read_api, node, path))


def _read_api(node: Node, path: str) -> str:
    return json.dumps(node.api.get(path, timeout=3), indent=1)


def _run_script(engine: ServiceControl, service: str, script: str) -> str:
    result = engine.exec(service, "sh", "-c", script)
    return result.out + result.err
