"""What is added to a user's compose file: addresses for the links, proxies, labels, images, and nothing else."""

from __future__ import annotations

import dataclasses
import json
from typing import Any

import pytest
from pytest_rmqha.stack.hosts import LinkAddress, known_hosts
from pytest_rmqha.stack.override import (
    build_proxies,
    cookie_variable,
    flags_at_first_boot,
    host_address,
    link_addresses,
    override,
    pin_distribution_port,
    require_free_addresses,
)

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.expectations import Line
from pytest_rmqha.topology import BalancerSpec, BrokerSpec, Topology

BROKER = BrokerSpec("rmq2", "host2", "198.18.40.20")
IMAGES = {"broker": "b:1", "balancer": "l:1", "toxiproxy": "t:1", "client": "c:1"}


def topology(brokers: int = 3, *, balancers: int = 1) -> Topology:
    return Topology(
        name="t",
        brokers=tuple(BrokerSpec(f"rmq{n}", f"host{n}", f"198.18.40.{n}0") for n in range(1, brokers + 1)),
        balancers=tuple(BalancerSpec(f"lb{n}", f"lb{n}", f"198.18.40.{n + 100}") for n in range(1, balancers + 1)),
        vip="198.18.40.99",
        subnet="198.18.40.0/24",
        gateway="198.18.40.1",
        network="stack",
    )


def written(of: Topology, **more: dict[str, Any]) -> dict[str, Any]:
    members: dict[str, Any] = {member.service: {} for member in of.members}
    compose = {
        "services": {**members, **more.get("services", {})},
        "networks": {"stack": {}, **more.get("networks", {})},
    }
    compose |= {"volumes": more["volumes"]} if "volumes" in more else {}
    return dict(json.loads(override(of, IMAGES, {"rmqha.run": "r1"}, link_addresses(of), compose)))


def test_each_ordered_pair_has_an_address_of_its_own_from_201_on() -> None:
    links = link_addresses(topology())

    assert links[0] == LinkAddress("rmq1", "rmq2", "198.18.40.201", "198.18.40.20")
    assert [(link.source, link.target) for link in links] == [
        ("rmq1", "rmq2"),
        ("rmq1", "rmq3"),
        ("rmq2", "rmq1"),
        ("rmq2", "rmq3"),
        ("rmq3", "rmq1"),
        ("rmq3", "rmq2"),
    ]
    assert [link.address for link in links] == [f"198.18.40.{n}" for n in range(201, 207)]


@pytest.mark.parametrize(
    ("line", "told"),
    [(Line("4.1"), {}), (Line("4.2"), {}), (Line("4.2", "mnesia"), {"RABBITMQ_FEATURE_FLAGS": "-khepri_db"})],
    ids=str,
)
def test_brokers_that_would_begin_on_khepri_are_kept_off_it(line: Line, told: dict[str, str]) -> None:
    of = topology()
    made = json.loads(override(of, IMAGES, {}, link_addresses(of), {}, flags_at_first_boot(line)))["services"]

    assert [made[f"rmq{n}"].get("environment", {}) for n in (1, 2, 3)] == [told] * 3
    assert "environment" not in made["lb1"]


def test_one_broker_has_no_links() -> None:
    assert link_addresses(topology(1)) == ()


def test_a_link_is_an_epmd_and_a_distribution_proxy() -> None:
    assert build_proxies(link_addresses(topology(2))[:1]) == [
        {
            "name": "rmq1>rmq2:epmd",
            "listen": "198.18.40.201:4369",
            "upstream": "198.18.40.20:4369",
            "enabled": True,
        },
        {
            "name": "rmq1>rmq2:dist",
            "listen": "198.18.40.201:25672",
            "upstream": "198.18.40.20:25672",
            "enabled": True,
        },
    ]


def test_a_broker_finds_its_peers_by_name_at_the_proxies() -> None:
    services = written(topology())["services"]

    assert services["rmq2"]["extra_hosts"] == [
        "host1:198.18.40.203",
        "rmq1:198.18.40.203",
        "rmq2:198.18.40.20",
        "host3:198.18.40.204",
        "rmq3:198.18.40.204",
        "lb1:198.18.40.101",
    ]


def test_a_broker_is_found_by_each_of_its_names() -> None:
    """Names that its container has not, too: who dials a peer by one of them would go around the link proxies."""
    of = dataclasses.replace(topology(2), brokers=(BrokerSpec("a", "mq1.example.org", "198.18.40.10"), BROKER))
    known = known_hosts(of, link_addresses(of), {"a": "rabbit@mq-one"})

    names = ("mq1.example.org", "mq1", "a", "mq-one")
    assert [name for name, at in known["rmq2"] if at == "198.18.40.202"] == [*names]
    assert [name for name, at in known["a"] if at == "198.18.40.10"] == ["a", "mq-one"]
    assert [name for name, at in known["lb1"] if at == "198.18.40.10"] == [*names]


def test_a_name_that_two_members_could_have_is_the_one_whose_host_name_it_is() -> None:
    brokers = (
        BrokerSpec("a", "b", "198.18.40.10"),
        BrokerSpec("b", "mq.one", "198.18.40.20"),
        BrokerSpec("c", "mq.two", "198.18.40.30"),
    )
    known = known_hosts(dataclasses.replace(topology(), brokers=brokers), (), {"b": "rabbit@mq.one", "c": "rabbit@mq"})

    assert known["lb1"][:5] == (
        ("b", "198.18.40.10"),
        ("a", "198.18.40.10"),
        ("mq.one", "198.18.40.20"),
        ("mq.two", "198.18.40.30"),
        ("mq", "198.18.40.30"),
    )


@pytest.mark.parametrize(
    ("environment", "added"),
    [((), {}), ((("RABBITMQ_NODE_PORT", "5670"),), {"RABBITMQ_DIST_PORT": "25672"})],
)
def test_distribution_stays_at_its_port_where_amqp_has_another(
    environment: tuple[tuple[str, str], ...], added: dict[str, str]
) -> None:
    of = dataclasses.replace(topology(1), brokers=(dataclasses.replace(BROKER, environment=environment),))

    assert pin_distribution_port(of, {BROKER.service: []}) == added


def test_a_stated_cookie_is_replaced_by_the_runs_own_on_every_broker() -> None:
    of = topology()
    stating = dataclasses.replace(of.brokers[1], environment=(("RABBITMQ_ERLANG_COOKIE", "theirs"),))
    of = dataclasses.replace(of, brokers=(of.brokers[0], stating, of.brokers[2]))

    assert cookie_variable(topology()) == {}
    assert cookie_variable(of) == {"RABBITMQ_ERLANG_COOKIE": "${RMQHA_ERLANG_COOKIE}"}


def test_images_labels_and_no_restart_go_on_every_member() -> None:
    services = written(topology(balancers=2))["services"]

    assert {name: body["image"] for name, body in services.items()} == {
        "rmq1": "b:1",
        "rmq2": "b:1",
        "rmq3": "b:1",
        "lb1": "l:1",
        "lb2": "l:1",
        "rmqha-toxiproxy": "t:1",
        "rmqha-client": "c:1",
    }
    assert all(body["labels"]["rmqha.run"] == "r1" for body in services.values())
    assert all(services[name]["restart"] == "no" for name in ("rmq1", "lb2"))


@pytest.mark.parametrize(
    ("service", "role", "address"),
    [("rmqha-toxiproxy", "toxiproxy", "198.18.40.200"), ("rmqha-client", "client", "198.18.40.199")],
)
def test_ours_say_what_they_are_and_where(service: str, role: str, address: str) -> None:
    body = written(topology())["services"][service]

    assert body["labels"]["rmqha.role"] == role
    assert body["networks"] == {"stack": {"ipv4_address": address}}


def test_without_links_there_is_no_toxiproxy() -> None:
    services = written(topology(1, balancers=0))["services"]

    assert set(services) == {"rmq1", "rmqha-client"}
    assert services["rmq1"]["extra_hosts"] == ["rmq1:198.18.40.10"]


def test_the_network_is_labelled_and_nothing_else_is_written() -> None:
    added = written(topology())

    assert set(added) == {"services", "networks"}
    assert added["networks"]["stack"]["labels"] == {"rmqha.run": "r1"}
    assert set(added["services"]["rmq1"]) == {"image", "labels", "restart", "extra_hosts"}


def test_whatever_the_file_makes_is_labelled_for_clean_up_removes_nothing_else() -> None:
    external = {"external": True, "name": "theirs"}
    added = written(
        topology(),
        services={"web": {"image": "nginx"}},
        networks={"default": None, "front": external},
        volumes={"data1": None, "certificates": external},
    )

    labelled = {"labels": {"rmqha.run": "r1"}}
    assert added["services"]["web"] == labelled
    assert added["networks"].keys() == {"stack", "default"} and added["networks"]["default"] == labelled
    assert added["volumes"] == {"data1": labelled}


def test_a_host_is_counted_from_the_subnets_beginning() -> None:
    assert host_address(topology(), 7) == "198.18.40.7"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"subnet": "198.18.40.0/25"}, r"subnet of topology t: got 198\.18\.40\.0/25 with 3 brokers; .*198 to 206"),
        ({"gateway": "198.18.40.198"}, r"address of the gateway: got 198\.18\.40\.198"),
        ({"vip": "198.18.40.199"}, r"address of a VIP: got 198\.18\.40\.199"),
        ({"gateway": "198.18.40.203"}, r"address of the gateway: got 198\.18\.40\.203"),
        (
            {"balancers": (BalancerSpec("lb1", "lb1", "198.18.40.206"),)},
            r"address of lb1: got 198\.18\.40\.206; expected an address outside 198\.18\.40\.198 to 198\.18\.40\.206",
        ),
    ],
)
def test_a_topology_without_room_for_what_is_added_is_refused(change: dict[str, Any], message: str) -> None:
    with pytest.raises(UserInputError, match=message):
        require_free_addresses(dataclasses.replace(topology(), **change))


def test_eight_brokers_have_more_links_than_a_24_has_room_for() -> None:
    with pytest.raises(UserInputError, match=r"with 8 brokers; .*198 to 256"):
        require_free_addresses(dataclasses.replace(topology(8), vip=None))


def test_a_topology_with_room_is_not_refused() -> None:
    require_free_addresses(topology())
    require_free_addresses(topology(1))


def test_what_the_compose_file_sets_wins_over_our_defaults() -> None:
    of, member = topology(), {"networks": {"stack": None}}
    own = {**member, "ulimits": {"nofile": 5}, "dns": ["198.18.40.53"], "environment": {"http_proxy": "x"}}
    compose = {"services": {"rmq1": own, "rmq2": member, "rmq3": member, "lb1": member}}

    made = json.loads(override(of, IMAGES, {}, (), compose, open_files={"broker": 7, "balancer": 9}))["services"]

    assert not made["rmq1"].keys() & {"ulimits", "dns"} and "http_proxy" not in made["rmq1"]["environment"]
    assert [made[name]["ulimits"]["nofile"]["soft"] for name in ("rmq2", "lb1")] == [7, 9]
    assert made["lb1"]["environment"]["http_proxy"] == made["rmqha-client"]["environment"]["HTTPS_PROXY"] == ""


def test_the_bridge_takes_an_address_that_nothing_else_has() -> None:
    added = written(topology(), services={"web": {"networks": {"stack": {"ipv4_address": "198.18.40.197"}}}})

    assert added["networks"]["stack"]["ipam"]["config"][0]["gateway"] == "198.18.40.196"
