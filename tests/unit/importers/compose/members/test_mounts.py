"""A Compose file may mount the run's own volumes, and other paths read-only. Other mounts are refused."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.container_settings import PROJECT
from pytest_rmqha.importers.compose.topology_file import from_compose

VOLUMES = {
    "plain": None,
    "read": {"name": f"{PROJECT}_read"},
    "named": {"name": "production-data"},
    "external": {"external": True, "name": "production-data"},
    "bound": {"driver_opts": {"type": "none", "o": "bind", "device": "/srv/data"}},
    "nfs": {"driver": "local", "driver_opts": {"type": "nfs", "device": ":/export"}},
    "plugged": {"driver": "rexray"},
    "memory": {"driver_opts": {"type": "tmpfs", "device": "tmpfs"}},
}
EXPECTED = "; expected no writable mount of data that exists outside the run. To do: "


def compose(**body: Any) -> dict[str, Any]:
    return {
        "services": {
            "mq1": body,
            "lb1": {},
            "store": {"volumes": ["named:/data"]},
            "reader": {"volumes": ["/srv:/s:ro"]},
        },
        "volumes": copy.deepcopy(VOLUMES),
    }


def read_topology(config: dict[str, Any]) -> None:
    for name, role, address in [("mq1", "broker", "198.18.7.11"), ("lb1", "balancer", "198.18.7.21")]:
        config["services"][name] |= {
            "hostname": name,
            "labels": {"rmqha.role": role, "rmqha.vip": "198.18.7.30"},
            "networks": {"stack": {"ipv4_address": address}},
        }
    config["networks"] = {"stack": {"ipam": {"config": [{"subnet": "198.18.7.0/24"}]}}}
    from_compose(config, "own")


def find_refusal(config: dict[str, Any]) -> str:
    config["services"].pop("store")
    try:
        read_topology(config)
    except UserInputError as error:
        return str(error)
    return ""


@pytest.mark.parametrize(
    ("mount", "named"),
    [
        ("/data1:/srv", "/data1 on the host, writable at /srv"),
        ("/dev/log:/dev/log:z", "/dev/log on the host, writable at /dev/log"),
        ({"type": "bind", "source": "/srv/data", "target": "/srv"}, "/srv/data on the host, writable at /srv"),
        (
            "named:/var/lib/rabbitmq",
            "volume production-data, which has a fixed name, writable at /var/lib/rabbitmq",
        ),
        ("external:/data", "external volume production-data, writable at /data"),
        ("bound:/data", "volume bound, whose data is stored elsewhere (/srv/data), writable at /data"),
        ("nfs:/data", "volume nfs, whose data is stored elsewhere (:/export), writable at /data"),
        ("plugged:/data", "volume plugged, whose data is stored elsewhere (driver rexray), writable at /data"),
        ("/var/run/docker.sock:/s:ro", "the container engine's socket (/var/run/docker.sock), writable at /s"),
        ({"type": "cluster", "source": "x", "target": "/x"}, "x on the host, writable at /x"),
    ],
)
@pytest.mark.parametrize("service", ["mq1", "lb1", "sidecar"])
def test_persistent_or_external_mount_is_refused_by_name(mount: Any, named: str, service: str) -> None:
    config = compose()
    config["services"][service] = {"volumes": [mount]}

    assert find_refusal(config).startswith(f"mounts of service {service} in topology own: got {named}{EXPECTED}")


@pytest.mark.parametrize(
    "mount",
    [
        "plain:/var/lib/rabbitmq",
        "read:/var/lib/rabbitmq/mnesia",
        "memory:/m",
        "/anonymous",
        "/etc/ssl/mine:/etc/ssl/mine:ro",
        "named:/look:ro,z",
        {"type": "volume", "source": "external", "target": "/look", "read_only": True},
        {"type": "tmpfs", "target": "/tmp"},
    ],
)
def test_run_volumes_and_read_only_mounts_are_allowed(mount: Any) -> None:
    assert find_refusal(compose(volumes=[mount], configs=[{"source": "c", "target": "/c"}], secrets=["s"])) == ""


@pytest.mark.parametrize(
    "target", ["/var/lib", "/var/lib/rabbitmq", "/var/lib/rabbitmq/mnesia/", "/var/lib/rabbitmq/.erlang.cookie"]
)
def test_broker_may_not_mount_host_data_or_a_cookie_even_read_only(target: str) -> None:
    assert f"got host path /data1 mounted at {target.rstrip('/')}; expected no host path there" in find_refusal(
        compose(volumes=[f"/data1:{target}:ro"])
    )


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("/etc/rabbitmq", "no mount that hides /etc/rabbitmq/rabbitmq.conf, "),
        (
            "/etc/rabbitmq/conf.d",
            "no mount that hides /etc/rabbitmq/conf.d. To do: supply these files with --rmq-config",
        ),
        (
            "/etc/rabbitmq/conf.d/20.conf",
            "no mount inside /etc/rabbitmq/conf.d. To do: supply these files with --rmq-config",
        ),
        ("/etc/haproxy/conf.d/a", "no mount inside /etc/haproxy/conf.d. To do: "),
    ],
)
def test_configuration_comes_from_the_folder_alone(target: str, expected: str) -> None:
    assert f"got {target}; expected {expected}" in find_refusal(compose(volumes=[f"./mine:{target}:ro"]))


def test_inherited_mounts_are_checked_too() -> None:
    config = compose(volumes_from=["store"])
    with pytest.raises(UserInputError, match=r"service mq1 .*got volume production-data, which has a fixed name"):
        read_topology(config)

    assert "got volumes of container other on the host" in find_refusal(compose(volumes_from=["container:other"]))
    assert find_refusal(compose(volumes_from=["container:other:ro", "reader", "mq1"])) == ""
