"""A project with fewer services than containers is amended in memory, if that needs no decision."""

import pytest
import yaml

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.rules.deployment.compose import _group_by_volume
from tests.support.advice import User, write_files
from tests.support.inputs.replicated_services import (
    BROKER,
    BROKERS,
    HOSTS,
    IMAGE,
    PEERS,
    PROXY,
    TWO,
    load,
    make_haproxy,
)

CONSUL = "cluster_formation.peer_discovery_backend = consul\n"
THREE_TASKS = {"hostname": "{{.Node.Hostname}}", "deploy": {"replicas": 3}}


def list_hostnames(members):
    return [member.hostname for member in members]


@pytest.mark.parametrize("replication", [TWO, {"scale": 2}], ids=["deploy", "scale"])
def test_each_replica_of_a_proxy_runs(tmp_path, replication):
    deployment = load(tmp_path, {**BROKERS, "edge": {**PROXY, **replication}})

    assert list_hostnames(deployment.topology.balancers) == ["edge", "edge-2"]
    assert "edge: each of its containers is a service of its own, on edge, edge-2." in deployment.substitutions
    assert deployment.containers["edge-2"].line == deployment.containers["edge"].line
    assert deployment.project_files == (tmp_path / "compose.yaml",)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["compose.yaml", "haproxy.cfg", "rabbitmq.conf"]


def test_replica_has_the_stated_role_and_takes_no_name_of_another_service(tmp_path):
    services = {**BROKERS, "edge": {"image": "acme/gate", "ports": [5672], **TWO}, "edge-2": {"image": "postgres"}}

    deployment = load(tmp_path, services, {"rmqha.yaml": "roles: {edge: balancer}"})

    assert [balancer.service for balancer in deployment.topology.balancers] == ["edge", "edge-edge-2"]


@pytest.mark.parametrize(("port", "needs_swarm"), [("5672:5672", True), ("127.0.0.1::5672", False)])
def test_replicas_that_compose_could_not_start_are_assumed_to_be_in_a_swarm(tmp_path, port, needs_swarm):
    deployment = load(tmp_path, {**BROKERS, "edge": {**PROXY, **TWO, "ports": [port]}})

    assert any("Compose could start only one replica" in text for text in deployment.assumptions) is needs_swarm


def test_overlay_that_a_user_has_saved_still_applies(tmp_path):
    single = {"deploy": {"mode": "replicated", "replicas": 1}}
    copy = {"extends": {"file": "compose.yaml", "service": "edge"}, "hostname": "edge-2", **single}
    files = {
        "rmqha.edge-replicas.yaml": yaml.safe_dump({"services": {"edge": single, "edge-2": copy}}),
        "rmqha.yaml": "compose: [compose.yaml, rmqha.edge-replicas.yaml]",
    }

    deployment = load(tmp_path, {**BROKERS, "edge": {**PROXY, **TWO}}, files)

    assert list_hostnames(deployment.topology.balancers) == ["edge", "edge-2"]
    assert not deployment.separated_members


def test_replicas_of_a_broker_are_named_after_its_peers(tmp_path):
    deployment = load(tmp_path, {"bus": {**BROKER, **THREE_TASKS}, "edge": {**PROXY, **TWO}})

    assert list_hostnames(deployment.topology.brokers) == HOSTS
    assert len(deployment.topology.balancers) == 2


def test_replicas_keep_the_defect_of_a_missing_hostname(tmp_path):
    deployment = load(tmp_path, {"bus": {"image": IMAGE, **TWO}})

    assert [container.has_hostname for container in deployment.containers.values()] == [False, False]


@pytest.mark.parametrize(
    ("services", "files"),
    [
        ({"bus": {**BROKER, **THREE_TASKS}, "edge": PROXY}, {"haproxy.cfg": make_haproxy(["bus"])}),
        ({"bus": {**BROKER, **THREE_TASKS, **TWO}}, {}),
        ({"bus": {**BROKER, "deploy": {"replicas": 3}}}, {}),
        ({"bus": {**BROKER, **THREE_TASKS}}, {"rabbitmq.conf": "cluster_formation.dns.hostname = tasks.bus\n"}),
        ({"bus": {"image": IMAGE, "hostname": "bus", **TWO}}, {}),
        ({"bus": {"image": IMAGE, "deploy": {"mode": "global"}}}, {}),
        ({**BROKERS, "edge": {**PROXY, "deploy": {"replicas": 0}}}, {}),
    ],
    ids=["proxy-file", "fewer-than-peers", "random-names", "dns", "one-name", "unknown-count", "none"],
)
def test_replicas_that_need_a_decision_are_refused(tmp_path, services, files):
    with pytest.raises(UserInputError, match="one container per service"):
        load(tmp_path, services, files)


def test_advice_for_a_later_problem_refers_to_no_service_in_memory(tmp_path, monkeypatch):
    with pytest.raises(UserInputError) as caught:
        load(
            tmp_path, {"bus": {"image": IMAGE, **TWO}, "seed": {**BROKER, "hostname": "oak"}}, {"rabbitmq.conf": CONSUL}
        )

    monkeypatch.chdir(tmp_path)
    user = User(tmp_path, monkeypatch, answers={}, outputs={})
    user.follow(caught.value.advice[0])
    assert list_hostnames(user.plan().topology.brokers) == ["bus", "oak", "bus-2"]


def test_brokers_on_the_network_of_their_hosts_are_separated(tmp_path):
    deployment = load(tmp_path, {host: {**BROKER, "network_mode": "host"} for host in HOSTS})

    assert len({broker.address for broker in deployment.topology.brokers}) == 3
    assert all(container.has_hostname for container in deployment.containers.values())
    assert any("a network of its own replaces the host's" in text for text in deployment.substitutions)


@pytest.mark.parametrize("host", ["localhost", "oak"])
def test_brokers_that_share_one_host_are_not_separated(tmp_path, host):
    body = {"image": IMAGE, "network_mode": "host"}
    services = {name: {**body, "environment": {"RABBITMQ_NODENAME": f"{name}@{host}"}} for name in HOSTS}

    with pytest.raises(UserInputError, match=f"several nodes on {host}"):
        load(tmp_path, services)


@pytest.mark.parametrize(
    "broker", [{"hostname": "elm", "ports": ["4369:4369"]}, {"network_mode": "host"}], ids=["published", "host"]
)
def test_project_that_each_server_runs_is_repeated_with_its_proxy(tmp_path, broker):
    deployment = load(tmp_path, {"bus": {**BROKER, **broker}, "edge": PROXY})

    assert sorted(list_hostnames(deployment.topology.brokers)) == sorted(HOSTS)
    assert len(deployment.topology.balancers) == 3
    assert "The copy runs bus, edge once for each server." in deployment.substitutions
    assert _group_by_volume(Configuration.of_deployment(deployment)) == []


@pytest.mark.parametrize(
    "broker", [{"hostname": "elm"}, {"hostname": "fir", "ports": ["4369:4369"]}], ids=["unreachable", "no-peer"]
)
def test_no_servers_are_invented_for_a_lone_broker(tmp_path, broker):
    with pytest.raises(UserInputError, match="peers and proxy servers"):
        load(tmp_path, {"bus": {**BROKER, **broker}})


def write_server(folder, host):
    config = {"source": "settings", "target": "/etc/rabbitmq/rabbitmq.conf"}
    services = {
        "bus": {"image": IMAGE, "hostname": host, "container_name": "bus", "configs": [config]},
        "edge": {**PROXY, "depends_on": ["bus"]},
    }
    compose = yaml.safe_dump({"services": services, "configs": {"settings": {"file": "./rabbitmq.conf"}}})
    write_files(folder, {"compose.yaml": compose, "rabbitmq.conf": PEERS, "haproxy.cfg": make_haproxy()})


def test_projects_of_the_servers_are_combined_and_keep_their_own_files(tmp_path):
    for host in HOSTS:
        write_server(tmp_path / host, host)

    deployment = load_deployment(tmp_path)

    assert list_hostnames(deployment.topology.brokers) == sorted(HOSTS)
    for host in HOSTS:
        assert [file.origin for file in deployment.services[f"bus-{host}"].files] == [tmp_path / host / "rabbitmq.conf"]
        assert list(deployment.services[f"edge-{host}"].settings["depends_on"]) == [f"bus-{host}"]
        assert deployment.containers[f"bus-{host}"].line.file.origin == tmp_path / host / "compose.yaml"


def test_two_projects_for_one_server_are_not_combined(tmp_path):
    for folder, host in {"one": "oak", "two": "elm", "three": "ash", "old": "ash"}.items():
        write_server(tmp_path / folder, host)

    with pytest.raises(UserInputError, match="got 4 projects"):
        load_deployment(tmp_path)
