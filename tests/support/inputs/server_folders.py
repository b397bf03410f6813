"""Folders with the files of three brokers and their balancers, as copied from servers."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.loader import load_deployment

NET = "198.18.7"
BROKERS = {f"mq{n}": f"{NET}.{n}0" for n in (1, 2, 3)}
HOSTS = "".join(f"{address} {name}\n" for name, address in BROKERS.items())
DISCOVERY = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@mq{n}\n" for n in (1, 2, 3))


def make_haproxy(servers: Mapping[str, str] = BROKERS, bind: str = "*:5670", more: str = "") -> str:
    lines = "".join(f"  server {name} {at if ':' in at else at + ':5672'} check\n" for name, at in servers.items())
    return f"{more}\nlisten amqp\n  bind {bind}\n{lines}"


def make_keepalived(priority: int = 100, more: str = "", vip: str = f"{NET}.99") -> str:
    return (
        f"vrrp_instance a {{\n interface ens3\n priority {priority}\n {more}\n virtual_ipaddress {{\n {vip}\n }}\n}}\n"
    )


BALANCER_PAIR = {
    "haproxy.cfg": make_haproxy(),
    "lb1/keepalived.conf": make_keepalived(),
    "lb2/keepalived.conf": make_keepalived(90),
}


def write_and_load(folder: Path, files: Mapping[str, str | Path]) -> Deployment:
    """Write the files, with a link for each Path, and load them."""
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            (folder / name).symlink_to(content)
        else:
            (folder / name).write_text(content, encoding="utf-8")
    return load_deployment(folder)


def get_addresses(deployment: Deployment) -> dict[str, str]:
    return {member.service: member.address for member in deployment.topology.members}
