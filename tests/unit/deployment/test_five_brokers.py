"""The example with five brokers, long names and a custom node port, and what is derived from it."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from pytest_rmqha.backends.containers.backend import validate_files
from pytest_rmqha.backends.containers.network.addresses import allocate, list_names
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.faults.network import isolated, pair_cut
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.plan.selection.capabilities import explain_missing
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.doubles.fakes import World
from tests.support.inputs.configurations import read_configuration
from tests.support.static_checks import check_members

EXAMPLE = Path(__file__).parents[3] / "examples" / "five-brokers"
SERVICES = [f"mq{n}" for n in range(1, 6)]
NODES = [f"rabbit@{service}.five.example" for service in SERVICES]


@pytest.fixture(scope="module")
def files() -> Configuration:
    compose = yaml.safe_load((EXAMPLE / "compose.yaml").read_text(encoding="utf-8"))
    config_folder = EXAMPLE / "config"
    return read_configuration(
        from_compose(compose, "five"), [shipped.compose_folder() / "reference", config_folder], config_folder
    )


def test_example_is_accepted_without_findings(files: Configuration) -> None:
    validate_files(files)
    hosts = {balancer.service: balancer.hostname for balancer in files.topology.balancers}
    addresses = {balancer.service: balancer.address for balancer in files.topology.balancers}

    assert check_members(files.brokers, files.balancers, addresses, "3.10", hosts, files.topology.vip or "") == []
    assert (files.services.amqp.port, files.services.front.port, files.services.others) == (5673, 5672, ())
    assert files.servers_elsewhere("lb1") == {"balancers_with_brokers/lb1", "balancers_with_brokers/lb2"}
    assert list(files.node_names.values()) == NODES


def test_example_has_no_suspects_for_a_minority_or_a_cold_start(files: Configuration) -> None:
    for measure in ("cold start", "connections served", "connections spread", "loss", "idle client", "silent client"):
        assert suspects(measure, files.members.values(), line=Series("3.10")) == "", measure
    assert "cluster_partition_handling" not in suspects("partition", files.members.values(), line=Series("3.10"))


def test_each_of_twenty_links_has_a_unique_address(files: Configuration) -> None:
    links = allocate(files.topology).links
    addresses = [link.address for link in links]

    assert (addresses[0], addresses[-1], len(set(addresses))) == ("198.19.8.201", "198.19.8.220", 20)
    assert len({link.proxy("dist") for link in links}) == 20


def test_each_broker_is_found_by_its_short_and_its_long_name(files: Configuration) -> None:
    known = dict(list_names(files.topology, files.node_names))

    for number, service in enumerate(SERVICES, 11):
        assert known[service] == known[f"{service}.five.example"] == f"198.19.8.{number}"


def test_brokers_use_the_distribution_ports_of_the_link_proxies(files: Configuration) -> None:
    assert set(files.distribution_ports.values()) == {25672}


def test_scenarios_of_exactly_three_brokers_are_left_out_with_the_reason(files: Configuration) -> None:
    assert explain_missing(("five_nodes", "majority", "links", "vip"), files.topology, "3.10") == ""
    assert explain_missing(("three_nodes",), files.topology, "3.10") == (
        "requires exactly 3 brokers, each with its own role and a replica of every queue (five has 5)"
    )


def test_isolating_one_broker_keeps_the_links_of_the_other_four() -> None:
    world = World(size=5)
    victim, *others = world.nodes
    fault = isolated(world.cluster, world.links, victim)
    fault.inject()

    cut = {link for link in world.links.all if not link.is_clear()}
    assert cut == {link for link in world.links.all if victim in (link.source, link.target)}
    assert (len(cut), len(world.links.all)) == (8, 20)
    fault.heal()
    pair_cut(world.cluster, world.links, others[0], others[3]).inject()
    assert {(link.source, link.target) for link in world.links.all if not link.is_clear()} == {
        (others[0], others[3]),
        (others[3], others[0]),
    }
