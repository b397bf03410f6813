"""A host of the copy has the user's prefix, so that its own address stays the source of its connections."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pytest_rmqha.backends.containers.network.addresses import allocate
from pytest_rmqha.backends.containers.network.hosts import KEEP_OTHER_VIPS, ContainerHosts, Host
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.topology import Topology
from tests.support.inputs.server_folders import get_addresses, make_keepalived, write_and_load

BALANCER = "198.18.7.11"
BROKER = "198.18.7.21"


def load_servers(
    folder: Path, vips: Sequence[str], balancer: str = BALANCER, broker: str = BROKER, more: str = ""
) -> Deployment:
    files = {
        "mq/rabbitmq.conf": "",
        "lb/haproxy.cfg": f"listen amqp\n  bind :5672\n  server mq {broker}:5672\n",
        "lb/keepalived.conf": make_keepalived(vip="\n".join(vips), more=more),
        "lb/hosts": f"{broker} mq\n" + (f"{balancer} lb\n" if balancer else ""),
    }
    return write_and_load(folder, files)


def start_balancer_host(topology: Topology) -> tuple[list[str], dict[str, str]]:
    """Return the commands that give the balancer's host its address and routes, and the host's sysctls."""
    created: dict[str, Any] = {}
    commands: list[str] = []

    def create(_image: str, **options: Any) -> SimpleNamespace:
        created.update(options)
        return SimpleNamespace(start=bool)

    def run_on_host(_holder: str, script: str, *_arguments: str) -> SimpleNamespace:
        commands.extend(line for line in script.splitlines() if line.startswith(("ip addr", "ip route")))
        return SimpleNamespace(require=str)

    client = SimpleNamespace(containers=SimpleNamespace(create=create))
    engine: Any = SimpleNamespace(run="run", helper_labels={}, client=client, run_on_host=run_on_host)
    [spec] = [host for host in topology.hosts if host.address == topology.balancers[0].address]
    host = Host(spec, ("lb",), "")
    ContainerHosts(engine, "image", topology, [host], [topology.gateway])._start_host(0, host)
    return commands, created["sysctls"]


def list_network_notes(notes: Sequence[str]) -> list[str]:
    return [text for text in notes if "ip -4" in text or "router" in text]


def test_host_has_the_prefix_of_its_vips_and_reaches_the_harness(tmp_path: Path) -> None:
    deployment = load_servers(tmp_path, ["198.18.7.5/26", "198.18.7.6/26"])

    commands, sysctls = start_balancer_host(deployment.topology)

    assert commands == [
        "ip addr replace 198.18.7.11/26 dev ens3",
        "ip route replace 198.18.7.0/24 dev ens3 src 198.18.7.11",
        "ip route replace default via 198.18.7.1 dev ens3 src 198.18.7.11",
    ]
    assert KEEP_OTHER_VIPS not in sysctls.items()
    [assumption] = list_network_notes(deployment.assumptions)
    assert "keepalived.conf:6: each balancer has an address of its own in 198.18.7.0/26" in assumption
    assert list_network_notes(deployment.substitutions) == []


@pytest.mark.parametrize(
    ("vips", "prefix", "assumptions"),
    [
        (["198.18.7.5"], 24, 0),
        (["198.18.7.5/32"], 24, 0),
        (["198.18.7.5/24"], 24, 0),
        (["198.18.7.5/99"], 24, 0),
        (["198.18.7.5/16"], 16, 1),
        (["198.18.7.5/32", "198.18.7.6/27"], 27, 1),
        (["198.18.7.5/16", "198.18.7.6/27"], 27, 2),
    ],
)
def test_only_an_unusual_prefix_is_an_assumption(
    tmp_path: Path, vips: list[str], prefix: int, assumptions: int
) -> None:
    deployment = load_servers(tmp_path, vips)

    commands, _ = start_balancer_host(deployment.topology)

    assert commands[0] == f"ip addr replace {BALANCER}/{prefix} dev ens3"
    assert len(list_network_notes(deployment.assumptions)) == assumptions


def test_network_of_a_vip_on_another_interface_is_reached_from_the_hosts_address(tmp_path: Path) -> None:
    deployment = load_servers(tmp_path, ["198.18.9.5/26"], broker="198.18.9.21")

    commands, sysctls = start_balancer_host(deployment.topology)

    assert f"ip route replace 198.18.9.0/26 dev ens3 src {BALANCER}" in commands
    assert KEEP_OTHER_VIPS in sysctls.items()
    assert len(list_network_notes(deployment.assumptions)) == 1
    assert ["several networks" in text for text in list_network_notes(deployment.substitutions)] == [True]


def test_chosen_addresses_are_in_the_vips_network(tmp_path: Path) -> None:
    deployment = load_servers(tmp_path, ["198.18.7.70/26"], balancer="", broker="198.18.7.81")

    assert (deployment.topology.gateway, get_addresses(deployment)["lb"]) == ("198.18.7.65", "198.18.7.66")


def test_full_network_leaves_room_and_nothing_gets_its_broadcast_address(tmp_path: Path) -> None:
    vips = [f"198.18.7.{number}/29" for number in (193, 194, 195, 196)]
    topology = load_servers(tmp_path, vips, balancer="198.18.7.197", broker="198.18.7.198").topology

    addresses = allocate(topology, taken=[vip.removesuffix("/29") for vip in vips])

    assert (topology.gateway, addresses.machine, addresses.client) == ("198.18.7.1", "198.18.7.200", "198.18.7.202")


@pytest.mark.parametrize(
    ("subnet", "vip_prefix", "prefix"), [("198.18.7.0/26", 26, 26), ("198.18.0.0/16", 24, 16), ("", 26, 26)]
)
def test_container_has_the_prefix_of_its_declared_subnet(
    tmp_path: Path, subnet: str, vip_prefix: int, prefix: int
) -> None:
    (tmp_path / "lb.cfg").write_text("listen amqp\n  bind :5672\n  server mq mq:5672\n")
    (tmp_path / "k").write_text(make_keepalived(vip=f"198.18.7.5/{vip_prefix}"))
    networks = f"networks: {{default: {{ipam: {{config: [{{subnet: {subnet}}}]}}}}}}" if subnet else ""
    (tmp_path / "compose.yaml").write_text(f"""{networks}
services:
  mq: {{image: 'rabbitmq:3.12-management'}}
  lb: {{image: 'haproxy:2.8', volumes: ['./lb.cfg:/usr/local/etc/haproxy/haproxy.cfg']}}
  vrrp: {{image: someone/keepalived, network_mode: 'service:lb', volumes: ['./k:/opt/keepalived.conf']}}
""")
    deployment = load_deployment(tmp_path)

    commands, _ = start_balancer_host(deployment.topology)

    assert commands[0] == f"ip addr replace 198.18.7.12/{prefix} dev ens3"
    assert not any(f"198.18.7.0/{vip_prefix}" in command for command in commands)
    assert len(list_network_notes(deployment.assumptions)) == (0 if subnet else 1)
