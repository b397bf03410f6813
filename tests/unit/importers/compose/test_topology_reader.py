"""A Compose file is read as a topology, or refused with the reason."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

import pytest
import yaml

from pytest_rmqha.backends.containers.backend import declared_topology
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec
from pytest_rmqha.settings.settings import Settings, resolve


def member(role: str, host: int, **labels: str) -> dict[str, Any]:
    return {
        "hostname": f"host{host}",
        "labels": {"rmqha.role": role} | {f"rmqha.{key.replace('_', '-')}": value for key, value in labels.items()},
        "networks": {"stack": {"ipv4_address": f"198.18.40.{host}"}},
    }


GOOD: dict[str, Any] = {
    "services": {
        "a": member("broker", 40),
        "b": member("broker", 41, node_type="ram"),
        "lb1": member("balancer", 43, vip="198.18.40.46"),
        "lb2": member("balancer", 44, vip="198.18.40.46"),
        "web": {"image": "nginx", "networks": {"default": None}},
    },
    "networks": {"stack": {"ipam": {"config": [{"subnet": "198.18.40.0/24"}]}}},
}


def test_names_addresses_and_the_vip_are_read() -> None:
    topology = from_compose(GOOD, "two")

    assert topology.brokers == (
        BrokerSpec("a", "host40", "198.18.40.40", "disc"),
        BrokerSpec("b", "host41", "198.18.40.41", "ram"),
    )
    assert topology.balancers[0] == BalancerSpec("lb1", "host43", "198.18.40.43")
    assert (topology.vip, topology.subnet, topology.gateway) == ("198.18.40.46", "198.18.40.0/24", "198.18.40.1")
    assert (topology.name, topology.network) == ("two", "stack")


@pytest.mark.parametrize(
    ("ulimits", "nofile"),
    [
        ({}, None),
        ({"nproc": 10}, None),
        ({"nofile": 4096}, (4096, 4096)),
        ({"nofile": {"soft": 1024, "hard": 4096}}, (1024, 4096)),
    ],
)
def test_a_balancers_own_limit_of_open_files_is_read(ulimits: dict[str, Any], nofile: tuple[int, int] | None) -> None:
    config = copy.deepcopy(GOOD)
    config["services"]["lb2"]["ulimits"] = ulimits
    assert [balancer.nofile for balancer in from_compose(config, "two").balancers] == [None, nofile]


def test_links_are_ordered_pairs_of_brokers() -> None:
    assert [(a.service, b.service) for a, b in from_compose(GOOD, "two").links] == [("a", "b"), ("b", "a")]


def test_labels_may_be_a_list() -> None:
    config = copy.deepcopy(GOOD)
    config["services"]["a"]["labels"] = ["rmqha.role=broker"]
    assert from_compose(config, "two") == from_compose(GOOD, "two")


def test_second_vip_is_refused() -> None:
    config = copy.deepcopy(GOOD)
    for name in ("lb1", "lb2"):
        config["services"][name]["labels"]["rmqha.vip"] = "198.18.40.46, 198.18.40.45"

    with pytest.raises(UserInputError, match=r"rmqha.vip.*got 198.18.40.46,198.18.40.45; expected one address"):
        from_compose(config, "two")


def test_without_balancers_there_is_no_vip() -> None:
    config = copy.deepcopy(GOOD)
    del config["services"]["lb1"], config["services"]["lb2"]
    assert from_compose(config, "bare").vip is None


def test_a_member_is_found_by_service_or_host_name() -> None:
    topology = from_compose(GOOD, "two")
    assert topology.member("a") is topology.member("host40")
    with pytest.raises(UserInputError, match="a, b, lb1, lb2") as refusal:
        topology.member("c")
    assert (refusal.value.code, refusal.value.got) == ("unknown_member", "c")


def drop_brokers(config: dict[str, Any]) -> None:
    del config["services"]["a"], config["services"]["b"]


def set_key(*path: str, to: object) -> Callable[[dict[str, Any]], None]:
    def change(config: dict[str, Any]) -> None:
        place = config
        for step in path[:-1]:
            place = place[step]
        place[path[-1]] = to

    return change


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (drop_brokers, "brokers in topology t: got none among lb1, lb2, web; .*rmqha.role: broker"),
        (set_key("services", to={}), "brokers in topology t: got no services"),
        (set_key("services", "a", "hostname", to=None), "host name of service a .*got none.*hostname: a"),
        (set_key("services", "b", "hostname", to="host40"), "host name of a and b in topology t: got host40"),
        (
            set_key("services", "a", "labels", "rmqha.role", to="brocker"),
            "rmqha.role of service a .*got brocker; .*broker, bal",
        ),
        (
            set_key("services", "a", "labels", "rmqha.node-type", to="disk"),
            "rmqha.node-type of service a.*got disk; .*disc, ram",
        ),
        (
            set_key("services", "b", "networks", "stack", "ipv4_address", to="198.18.40.40"),
            "address of a and b .*40.40; expected a unique address",
        ),
        (
            set_key("services", "b", "networks", "stack", "ipv4_address", to="10.0.0.1"),
            "got 10.0.0.1; .*198.18.40.0/24",
        ),
        (
            set_key("services", "b", "networks", "stack", "ipv4_address", to="rmq2"),
            "got rmq2; expected an IPv4 address",
        ),
        (set_key("services", "b", "networks", "stack", to=None), "address of service b .*got none"),
        (
            set_key("services", "b", "networks", "other", to={}),
            "networks of service b .*got stack, other; expected exactly one",
        ),
        (set_key("services", "b", "networks", to=None), "networks of service b .*got none"),
        (set_key("services", "b", "networks", to={"other": {}}), "network of service b .*got other; expected stack"),
        (set_key("services", "lb2", "labels", "rmqha.vip", to=""), "rmqha.vip of balancer lb2 .*got none"),
        (
            set_key("services", "lb2", "labels", "rmqha.vip", to="198.18.40.47"),
            "lb2 .*40.47; expected 198.18.40.46, as .*lb1",
        ),
        (
            set_key("services", "lb1", "networks", "stack", "ipv4_address", to="198.18.40.46"),
            "address of lb1 and the VIP .*expected a unique address",
        ),
        (set_key("services", "lb1", "ulimits", to={"nofile": "many"}), "ulimits.nofile of service lb1 in topology t"),
        (set_key("networks", to={}), "subnet of network stack .*got none"),
        (
            set_key("services", "a", "volumes", to=[{"type": "bind", "source": "/x", "target": "/etc/rabbitmq"}]),
            (
                "mounts of service a .*got /etc/rabbitmq; "
                "expected no mount that hides /etc/rabbitmq/rabbitmq.conf.*--rmq-config"
            ),
        ),
        (
            set_key("services", "a", "volumes", to=["/data:/var/lib/rabbitmq"]),
            "mounts of service a .*got host path /data mounted at /var/lib/rabbitmq; expected no host path there",
        ),
        (set_key("services", "lb2", "tmpfs", to=["/etc/haproxy:size=1m"]), "mounts of service lb2 .*got /etc/haproxy"),
        (set_key("services", "lb2", "tmpfs", to="/etc"), "mounts of service lb2 .*got /etc"),
        (
            set_key("services", "lb1", "volumes", to=["./my.cfg:/etc/haproxy/haproxy.cfg:ro"]),
            "mounts of service lb1 .*got /etc/haproxy/haproxy.cfg",
        ),
        (
            set_key("services", "b", "configs", to=[{"source": "c", "target": "/etc/rabbitmq/definitions.json"}]),
            "mounts of service b .*got /etc/rabbitmq/definitions.json",
        ),
        (
            set_key("services", "a", "environment", to={"RABBITMQ_CONFIG_FILE": "/mine"}),
            "environment of service a .*got RABBITMQ_CONFIG_FILE; .*--rmq-config",
        ),
        (
            set_key("services", "a", "environment", to=["A=b", "RABBITMQ_ADVANCED_CONFIG_FILE=/mine"]),
            "environment of service a .*got RABBITMQ_ADVANCED_CONFIG_FILE",
        ),
        (
            set_key("services", "b", "environment", to=["RABBITMQ_DEFAULT_PASS_FILE=/run/secrets/p"]),
            "environment of service b .*got RABBITMQ_DEFAULT_PASS_FILE; .*rabbitmq.conf, and remove the variable",
        ),
        (
            set_key("services", "b", "environment", to={"RABBITMQ_MANAGEMENT_SSL_KEYFILE": "/k.pem"}),
            "environment of service b .*got RABBITMQ_MANAGEMENT_SSL_KEYFILE",
        ),
        (
            set_key("services", "b", "image", to="public.ecr.aws/bitnami/rabbitmq:3.12"),
            "image of service b .*got public.*; expected an image that reads its configuration from /etc/rabbitmq",
        ),
        (
            set_key("services", "a", "image", to="bitnamilegacy/rabbitmq"),
            "image of service a .*use an official image",
        ),
        (set_key("networks", "stack", "ipam", "config", to=[{"subnet": "x"}]), "subnet of network stack .*got x"),
    ],
)
def test_inconsistent_topology_is_refused(change: Callable[[dict[str, Any]], None], message: str) -> None:
    config = copy.deepcopy(GOOD)
    change(config)
    with pytest.raises(UserInputError, match=message):
        from_compose(config, "t")


def test_other_mounts_and_variables_are_allowed() -> None:
    config = copy.deepcopy(GOOD)
    config["services"]["a"] |= {
        "volumes": [
            {"type": "bind", "source": "/x", "target": "/etc/rabbitmq/tls", "read_only": True},
            {"type": "volume", "source": "d", "target": "/var/lib/rabbitmq"},
            "data:/var/lib/rabbitmq/mnesia",
            "/anonymous",
        ],
        "tmpfs": "/tmp",
        "deploy": {"replicas": 1, "mode": "replicated"},
        "environment": {
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 2",
            "RABBITMQ_CONFIG_FILE": "/etc/rabbitmq/rabbitmq",
            "RABBITMQ_CONFIG_FILES": "/etc/rabbitmq/conf.d/*.conf",
            "RABBITMQ_CONF_ENV_FILE": None,
            "RABBITMQ_SSL_VERIFY": "",
            "RABBITMQ_DEFAULT_PASS": "x",
        },
    }
    assert from_compose(config, "two").brokers == from_compose(GOOD, "two").brokers


def make_settings(topology: str) -> Settings:
    folder = shipped.compose_folder()
    return resolve(
        lambda option: topology if option.name == "topology" else None,
        {},
        lambda _: None,
        here=folder,
        beside_ini=folder,
    )


@pytest.mark.parametrize("name", shipped.topologies())
def test_every_shipped_topology_can_be_read_without_docker(name: str) -> None:
    topology = declared_topology(make_settings(name), with_docker=False)
    assert topology.name == name
    assert topology.brokers
    assert (topology.vip is not None) == bool(topology.balancers)


def test_a_file_that_includes_others_is_read_without_docker(tmp_path: Any) -> None:
    (tmp_path / "other.yaml").write_text(yaml.safe_dump(GOOD))
    file = tmp_path / "own.yaml"
    file.write_text("include: [other.yaml]\nservices: {}\n")

    assert declared_topology(make_settings(str(file)), with_docker=False) == from_compose(GOOD, "own")


def test_custom_image_is_kept_and_the_default_image_follows_the_series() -> None:
    def read_images(**images: str) -> tuple[tuple[str, str], ...]:
        config = copy.deepcopy(GOOD)
        for service, image in images.items():
            config["services"][service]["image"] = image
        return from_compose(config, "two").images

    assert (
        read_images() == read_images(a="rmqha/broker:3.10", b="rmqha/broker:3.10", lb1="rmqha/balancer:bookworm") == ()
    )
    assert read_images(lb1="rmqha/balancer:bookworm", lb2="rmqha/balancer:trixie") == ()
    custom = read_images(a="rabbitmq:3.13", b="rabbitmq:3.13", lb1="mine/lb", lb2="mine/lb")
    assert custom == (("broker", "rabbitmq:3.13"), ("balancer", "mine/lb"))
    with pytest.raises(
        UserInputError, match=r"images of the balancers in topology two: got mine/lb \(lb1\), rmqha/b \(lb2\)"
    ):
        read_images(lb1="mine/lb", lb2="rmqha/b")


@pytest.mark.parametrize(
    "stated", [["ldap=192.0.2.50", "up:host-gateway"], ["ldap:192.0.2.50"], {"ldap": "192.0.2.50"}]
)
def test_variables_mounts_and_hosts_of_a_member_are_known(stated: Any) -> None:
    config = copy.deepcopy(GOOD)
    config["services"]["a"] |= {
        "extra_hosts": stated,
        "environment": {"RABBITMQ_NODENAME": "rabbit@one"},
        "volumes": [{"type": "bind", "source": "/srv/tls", "target": "/tls", "read_only": True}],
    }
    broker = from_compose(config, "two").brokers[0]

    assert broker.hosts == (("ldap", "192.0.2.50"),)
    assert (broker.environment, broker.mounts) == ((("RABBITMQ_NODENAME", "rabbit@one"),), (("/srv/tls", "/tls"),))


def test_aliases_and_other_services_on_the_network_are_known_by_name() -> None:
    config = copy.deepcopy(GOOD)
    config["services"]["a"]["networks"]["stack"]["aliases"] = ["mq.local"]
    config["services"] |= {"vault": {"networks": ["stack"]}, "ldap": {"networks": {"stack": None}}}

    assert from_compose(config, "two").balancers[0].hosts == (
        ("mq.local", "198.18.40.40"),
        ("vault", "192.0.2.1"),
        ("ldap", "192.0.2.1"),
    )
