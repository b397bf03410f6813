"""A Compose project is imported without edits: its roles, images, cluster formation, entry point and addresses."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment, ImageFile
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import find_file
from pytest_rmqha.importers.compose.project import import_compose
from pytest_rmqha.importers.compose.selection.search import find_compose_files
from pytest_rmqha.importers.describe import describe
from pytest_rmqha.importers.overrides import Overrides
from pytest_rmqha.model.findings.notes import summarise_notes
from pytest_rmqha.model.releases import SERIES
from pytest_rmqha.model.topology import BY_DISCOVERY, BY_OPERATOR, BY_SCRIPT, HAPROXY
from pytest_rmqha.plugin.runtest.notes import known_risks

Body = dict[str, Any]
IMAGE = "rabbitmq:3.12-management"
ONE_BROKER = f"services: {{mq: {{image: '{IMAGE}'}}}}"
CONF = "./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf"
LB = {"image": "haproxy:2.8", "volumes": ["./lb.cfg:/usr/local/etc/haproxy/haproxy.cfg"]}
FILES = {
    "lb.cfg": "listen amqp\n  bind :5672\n  server a a:5672\n",
    "rabbitmq.conf": "cluster_formation.classic_config.nodes.1 = rabbit@a\n",
    "join.sh": "#!/bin/sh\nrabbitmq-server &\nrabbitmqctl join_cluster rabbit@a\n",
}


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def brokers(**body: Any) -> dict[str, Body]:
    return {name: {"image": IMAGE, "hostname": name, **body} for name in "ab"}


def load(folder: Path, services: dict[str, Body], files: dict[str, str] | None = None, **stated: Any) -> Deployment:
    write(folder, {**FILES, "compose.yaml": yaml.dump({"services": services}), **(files or {})})
    return import_compose(folder, [folder / "compose.yaml"], Overrides(**stated))


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"compose.yaml": ONE_BROKER, "other.yml": ONE_BROKER}, ["compose.yaml"]),
        ({"compose.yml": ONE_BROKER, "compose.override.yml": "services: {}"}, ["compose.yml", "compose.override.yml"]),
        (
            {"compose.yml": ONE_BROKER, "b.yml": "services: {}", ".env": "COMPOSE_FILE=compose.yml:b.yml"},
            ["compose.yml", "b.yml"],
        ),
        ({"compose.yml": "services: {db: {image: postgres}}", "mq/stack.yml": ONE_BROKER}, ["mq/stack.yml"]),
        ({"compose.yml": "services: [rabbitmq"}, ["compose.yml"]),
        ({"values.yaml": "broker: {image: rabbitmq}", "broken.yml": "rabbitmq: ["}, []),
    ],
)
def test_the_project_is_found(tmp_path: Path, files: dict[str, str], expected: list[str]) -> None:
    write(tmp_path, files)
    assert find_compose_files(tmp_path, Overrides()) == tuple(tmp_path / name for name in expected)


def test_several_projects_need_a_choice(tmp_path: Path) -> None:
    write(tmp_path, {"a/compose.yml": ONE_BROKER, "b.yml": ONE_BROKER})
    with pytest.raises(UserInputError, match=r"(?s)b.yml: 1 broker.*a/compose.yml: 1 broker.*compose:.*rmqha.yaml"):
        find_compose_files(tmp_path, Overrides())
    assert find_compose_files(tmp_path, Overrides(compose=("b.yml",))) == (tmp_path / "b.yml",)


def test_only_brokers_and_their_proxy_run(tmp_path: Path) -> None:
    others = {
        "app": {"build": "absent", "env_file": "absent.env", "environment": ["URL=amqp://a:5672"]},
        "exporter": {"image": "someone/rabbitmq-exporter", "environment": ["RABBITMQ_NODENAME=a"]},
        "init": {"image": IMAGE, "command": "rabbitmqctl -n rabbit@a set_policy p . {}"},
        "queues": {"image": IMAGE, "command": "sh -c 'echo rabbitmq-server is up; rabbitmq-queues grow rabbit@b all'"},
        "web": {"image": "nginx", "volumes": ["./web.conf:/etc/nginx/nginx.conf"]},
    }
    services = {**brokers(depends_on=["init"]), "lb": {**LB, "depends_on": ["a", "app"]}, **others}
    deployment = load(tmp_path, services, {"web.conf": "proxy_pass http://a:15672;\n# a:5672"})
    assert [member.service for member in deployment.topology.members] == ["a", "b", "lb"]
    assert deployment.ignored == tuple(f"service {name}" for name in others)
    assert "depends_on" not in deployment.services["a"].settings and list(
        deployment.services["lb"].settings["depends_on"]
    ) == ["a"]
    assert deployment.skipped_setup == ("service init",)
    assert deployment.topology.is_sealed and deployment.topology.entry_addresses == ("198.18.60.13",)


POLICY = "#!/bin/sh\nrabbitmqctl set_policy p . {}\n"
EXPORT = '{"policies": []}'
LOADING = {"rabbitmq.conf": "load_definitions = /d.json", "d.json": EXPORT}


@pytest.mark.parametrize(
    ("services", "files", "expected"),
    [
        (brokers(volumes=["./ha.sh:/ha.sh"]), {"ha.sh": POLICY}, ("ha.sh",)),
        (brokers(volumes=["./ha.sh:/s.sh"], command="/s.sh"), {"ha.sh": f"{POLICY}rabbitmq-server"}, ()),
        (brokers(post_start=[{"command": "rabbitmqctl set_policy"}]), {}, ("post_start of a", "post_start of b")),
        ({**brokers(), "j": {"image": "curl", "profiles": ["x"], "command": "a/api/policies/p"}}, {}, ("service j",)),
        (brokers(), {"ha.sh": "# rabbitmqctl set_policy"}, ()),
        (brokers(), {"README.md": POLICY}, ("README.md",)),
        (brokers(volumes=["./d.json:/d.json"]), LOADING, ("d.json",)),
        (brokers(volumes=["./d.json:/d.json", CONF]), {**LOADING, "README.md": POLICY}, ()),
    ],
)
def test_policies_that_no_broker_sets_are_named(
    tmp_path: Path, services: dict[str, Body], files: dict[str, str], expected: tuple[str, ...]
) -> None:
    assert load(tmp_path, services, files).skipped_setup == expected


def test_missing_policies_qualify_the_plan_and_the_verdict_until_they_are_imported(tmp_path: Path) -> None:
    deployment = load(tmp_path, brokers(), {"ha.sh": POLICY})
    (line,) = summarise_notes(known_risks(Configuration.of_deployment(deployment)))
    assert line.startswith("condition: ha.sh: the policies or definitions set there are MISSING")
    assert describe(deployment).assumptions[0].startswith("ha.sh: the policies")
    assert not load(tmp_path, brokers(), {"d.json": EXPORT}, definitions="d.json").skipped_setup


def test_possible_differences_from_the_deployment_are_listed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("V_FILE", "/absent")
    services = {**brokers(environment={"RABBITMQ_CONFIG_FILE": "${V_FILE:-/a}"}), "lb": {**LB, "profiles": ["x"]}}
    text = "\n".join(load(tmp_path, services, {"compose.live.yaml": "services: {}"}).assumptions)
    assert "this run's environment: V_FILE." in text and "a, b: no file of the project is at /absent" in text
    assert "lb: not run, because COMPOSE_PROFILES" in text and "compose.live.yaml: not applied" in text


def test_stated_roles_win_over_labels_and_images(tmp_path: Path) -> None:
    services = {**brokers(labels={"rmqha.role": "broker"}), "lb": {"image": "ours", "expose": [7000]}}
    topology = load(tmp_path, services, roles={"b": "ignore", "lb": "proxy"}).topology
    assert ([member.service for member in topology.members], topology.entry_port) == (["a", "lb"], 7000)


def test_the_folder_is_not_written(tmp_path: Path) -> None:
    services = brokers(
        volumes=["./data:/var/lib/rabbitmq", "./join.sh:/j", "./p:/etc/rabbitmq/enabled_plugins"], command="/j"
    )
    load(tmp_path, services, {"p": "[]."})
    assert {path.name for path in tmp_path.iterdir()} == {*FILES, "compose.yaml", "p"}
    assert (tmp_path / "p").read_text() == "[]." and not (tmp_path / "join.sh").stat().st_mode & 0o111


@pytest.mark.parametrize(
    ("image", "stated", "runs", "version"),
    [
        ("rabbitmq:3.10.8-management", "", "rabbitmq:3.10.8-management", "3.10.8"),
        ("rabbitmq:3-alpine", "", "rabbitmq:3-management-alpine", "3.13"),
        ("rabbitmq", "", "rabbitmq:management", SERIES[-1]),
        ("docker.io/library/rabbitmq:4", "", "docker.io/library/rabbitmq:4-management", SERIES[-1]),
        ("rabbitmq:4-management", "4.1", "rabbitmq:4.1-management", "4.1"),
        ("someone/rabbitmq:3.11.2", "", "someone/rabbitmq:3.11.2", "3.11.2"),
        ("someone/rabbitmq:latest", "", "someone/rabbitmq:latest", ""),
    ],
)
def test_the_tag_gives_the_image_and_version(tmp_path: Path, image: str, stated: str, runs: str, version: str) -> None:
    deployment = load(tmp_path, brokers(image=image), version=stated)
    assert (deployment.topology.images, deployment.version) == ((("broker", runs),), version)
    assert any(f"replaces {image}" in text for text in deployment.substitutions) == (runs != image)


def test_a_build_gets_the_management_variant_as_its_base(tmp_path: Path) -> None:
    services = {"a": {"build": ".", "image": "ours"}, "b": {"image": "ours"}}
    deployment = load(tmp_path, services, {"Dockerfile": "FROM rabbitmq:3.12\nCOPY rabbitmq.conf /etc/rabbitmq\n"})
    build = deployment.services["b"].build
    assert build and build.dockerfile[slice(*build.base_span)] == build.base == IMAGE
    assert deployment.topology.joined_by == BY_DISCOVERY


@pytest.mark.parametrize(
    ("mount", "expected"),
    [
        ("./p:/etc/rabbitmq/enabled_plugins", "[rabbitmq_shovel,rabbitmq_management].\n"),
        ("./etc:/etc/rabbitmq", "[rabbitmq_management].\n"),
        ("./complete:/etc/rabbitmq/enabled_plugins", "[rabbitmq_top]."),
    ],
)
def test_the_management_plugin_is_added_to_the_users_plugins(tmp_path: Path, mount: str, expected: str) -> None:
    files = {"p": "% rabbitmq_management\n[rabbitmq_shovel].", "etc/rabbitmq.conf": "", "complete": "[rabbitmq_top]."}
    deployment = load(tmp_path, brokers(volumes=[mount]), files)
    assert [file.text for file in deployment.services["a"].files if file.name == "enabled_plugins"] == [expected]
    assert any("rabbitmq_management is added" in text for text in deployment.substitutions) == ("complete" not in mount)


def test_only_the_files_that_the_broker_reads_have_standard_names(tmp_path: Path) -> None:
    services = brokers(volumes=["./etc:/conf", CONF], environment={"RABBITMQ_CONFIG_FILE": "/conf/main"})
    deployment = load(tmp_path, services, {"etc/main.conf": "load_definitions = /conf/d.json", "etc/d.json": "{}"})
    names = {file.name: file.target for file in deployment.services["a"].files}
    assert (names["rabbitmq.conf"], names["definitions.json"]) == ("/conf/main.conf", "/conf/d.json")
    assert deployment.topology.joined_by == BY_OPERATOR


@pytest.mark.parametrize(
    ("body", "joined_by", "needs_cookie"),
    [
        ({}, BY_OPERATOR, True),
        ({"environment": {"RABBITMQ_ERLANG_COOKIE": "made-up"}}, BY_OPERATOR, False),
        ({"volumes": [CONF]}, BY_DISCOVERY, False),
        ({"volumes": [CONF], "environment": {"RABBITMQ_ERLANG_COOKIE": "$V_UNSET"}}, BY_DISCOVERY, True),
        ({"volumes": [CONF], "environment": ["RABBITMQ_ERLANG_COOKIE"]}, BY_DISCOVERY, True),
        ({"volumes": [CONF, "./absent:/var/lib/rabbitmq/.erlang.cookie"]}, BY_DISCOVERY, True),
        ({"volumes": [CONF, "./cookie:/var/lib/rabbitmq/.erlang.cookie"]}, BY_DISCOVERY, False),
        ({"volumes": [CONF, "./rabbitmq.conf:/unused/rabbitmq.conf", "shared:/var/lib/rabbitmq"]}, BY_DISCOVERY, True),
        ({"volumes": ["./rabbitmq.conf:/unused/rabbitmq.conf"]}, BY_OPERATOR, True),
        ({"volumes": ["./join.sh:/join.sh"], "entrypoint": "/join.sh"}, BY_SCRIPT, False),
        ({"volumes": ["./join.sh:/join.sh"]}, BY_OPERATOR, True),
    ],
)
def test_cluster_formation_is_detected(tmp_path: Path, body: Body, joined_by: str, needs_cookie: bool) -> None:
    deployment = load(tmp_path, brokers(**body), {"cookie": "made-up"})
    assert (deployment.topology.joined_by, deployment.needs_cookie) == (joined_by, needs_cookie)


@pytest.mark.parametrize(
    ("start", "is_opaque"),
    [
        ({}, False),
        ({"command": "haproxy -f /usr/local/etc/haproxy/haproxy.cfg"}, False),
        ({"command": "sh -c 'haproxy -f /usr/local/etc/haproxy/haproxy.cfg'"}, False),
        ({"command": "sh -c 'sleep 9; haproxy -f /usr/local/etc/haproxy/haproxy.cfg'"}, True),
        ({"command": "-f /lb", "volumes": ["./lb.cfg:/lb"]}, False),
    ],
)
def test_haproxy_is_opaque_if_its_command_takes_no_options(tmp_path: Path, start: Body, is_opaque: bool) -> None:
    deployment = load(tmp_path, {**brokers(), "lb": {**LB, **start}})
    assert (deployment.topology.balancers[0].program != HAPROXY) == is_opaque
    assert deployment.topology.entry_port == (5672 if is_opaque else None)
    assert find_file(deployment.services["lb"].files, "haproxy.cfg")


@pytest.mark.parametrize(
    ("ports", "expected"), [(["80:80", "15672:15672", "1:5000/tcp"], 5000), ([5673, 5672], 5672), ([], 5672)]
)
def test_an_opaque_proxy_is_entered_at_its_amqp_port(tmp_path: Path, ports: list[object], expected: int) -> None:
    proxy = {"image": "nginx", "ports": ports, "volumes": ["./n:/etc/nginx/nginx.conf"]}
    topology = load(tmp_path, {**brokers(), "lb": proxy}, {"n": "server a:5672;"}).topology
    assert (topology.balancers[0].program, topology.entry_port) == ("nginx", expected)


def test_an_image_built_by_hand_is_built_from_the_dockerfile_that_fits(tmp_path: Path) -> None:
    files = {
        "Dockerfile": "FROM haproxy:2.8\nCOPY lb.cfg /usr/local/etc/haproxy/haproxy.cfg",
        "app/Dockerfile": "FROM php",
    }
    deployment = load(tmp_path, {**brokers(), "lb": {"image": "our-haproxy:1"}}, files)
    assert ("balancer", "haproxy:2.8") in deployment.topology.images and deployment.topology.balancers[
        0
    ].program == HAPROXY


VRRP = "vrrp_instance V {\n interface ens5\n unicast_src_ip 198.19.7.2\n virtual_ipaddress {\n 198.19.7.100/24\n }\n}\n"
SIDECAR = {"image": "someone/keepalived", "network_mode": "service:lb", "volumes": ["./k:/opt/keepalived.conf"]}
BOTH = (
    "FROM haproxy\n"
    "RUN apt-get install keepalived\n"
    "COPY lb.cfg /etc/haproxy/haproxy.cfg\n"
    "COPY k /etc/keepalived/keepalived.conf"
)


@pytest.mark.parametrize("edge", [{"lb": LB, "vrrp": SIDECAR}, {"lb": {"build": "."}}], ids=["sidecar", "build"])
def test_keepalived_runs_beside_haproxy_on_our_image(tmp_path: Path, edge: dict[str, Body]) -> None:
    deployment = load(tmp_path, {**brokers(), **edge}, {"k": VRRP, "Dockerfile": BOTH})
    topology, service = deployment.topology, deployment.services["lb"]
    assert (topology.vip, topology.subnet, topology.images) == ("198.19.7.100", "198.19.7.0/24", (("broker", IMAGE),))
    assert (topology.hosts[-1].address, topology.hosts[-1].interface) == ("198.19.7.2", "ens5")
    assert {file.target for file in service.files} == {"/etc/haproxy/haproxy.cfg", "/etc/keepalived/keepalived.conf"}
    assert (
        not service.build and not deployment.ignored and not any(isinstance(file, ImageFile) for file in service.files)
    )
    assert all(any(word in text for text in deployment.assumptions) for word in ("NET_ADMIN", "Docker names it eth0"))


def test_stated_addresses_and_names_are_kept(tmp_path: Path) -> None:
    text = f"""
    networks: {{n: {{ipam: {{config: [{{subnet: 198.19.3.0/28, gateway: 198.19.3.14}}]}}}}}}
    services:
      a: {{image: '{IMAGE}', hostname: h, container_name: c, \
networks: {{n: {{ipv4_address: 198.19.3.11, aliases: [x]}}}}}}
      b: {{image: '{IMAGE}', networks: [n], links: ['a:y'], extra_hosts: ['z:198.19.3.9'], \
sysctls: [net.core.somaxconn=9, kernel.x=1]}}"""
    deployment = load(tmp_path, {}, {"compose.yaml": text})
    a, b = deployment.topology.hosts
    assert (deployment.topology.subnet, deployment.topology.gateway) == ("198.19.3.0/24", "198.19.3.14")
    assert (a.name, a.address, a.aliases) == ("h", "198.19.3.11", ("a", "c", "x", "y"))
    assert (b.name, b.address, b.hosts_file, b.sysctls) == (
        "b",
        "198.19.3.12",
        "198.19.3.9 z\n",
        (("net.core.somaxconn", "9"),),
    )
    assert any(text.startswith("b: the host name is the service name") for text in deployment.assumptions)


@pytest.mark.parametrize(
    ("services", "message"),
    [
        (
            brokers(image="bitnami/rabbitmq:3.9", command="/start.sh", volumes=["./absent.conf:/a.conf"]),
            "^image of a, b: got Bitnami's image with a command of its own",
        ),
        (brokers(deploy={"replicas": 3}), "^service a, b: got 3 replicas"),
        ({"db": {"image": "postgres"}}, "got no broker among db.*roles:"),
        ({**brokers(), "c": {"image": "rabbitmq:4.1"}}, "official images of one release series"),
        (brokers(hostname="same"), "host name of a and b"),
        (brokers(network_mode="service:vpn"), "network_mode of service a"),
        (brokers(env_file="absent.env"), "env_file of service a"),
        (brokers(networks={"n": {"ipv4_address": "none"}}), "address of service a"),
        (brokers(volumes=["./consul:/etc/rabbitmq/rabbitmq.conf"]), "peer discovery in .*consul:1"),
        (
            {"a": {"image": IMAGE, "volumes": ["./consul:/etc/rabbitmq/rabbitmq.conf"]}},
            "got one broker whose peer discovery expects others.*each of 3 containers",
        ),
        (
            brokers(volumes=["${V_DIR}/absent.conf:/etc/rabbitmq/rabbitmq.conf"]),
            "(?s)service a.*not set: V_DIR.*service b",
        ),
        ({**brokers(), "lb": {**LB, "networks": ["edge"]}}, "networks of lb and a: got edge and default"),
        ({**brokers(), "c": {"image": IMAGE, "networks": ["n"]}}, "networks of a and c"),
        ({**brokers(), "lb": {"image": "haproxy"}}, "configuration of proxy lb"),
        ({**brokers(), "lb": {**LB, "volumes": ["./local:/etc/haproxy/haproxy.cfg"]}}, "no broker of this project"),
        ({**brokers(), "lb": {"image": "x/haproxy", "volumes": ["./docker.sock:/s"]}}, "asks the container engine"),
        ({**brokers(), "lb": LB, "vrrp": {**SIDECAR, "volumes": []}}, "no keepalived.conf"),
    ],
)
def test_untestable_project_is_refused(tmp_path: Path, services: dict[str, Body], message: str) -> None:
    files = {
        "consul": "cluster_formation.peer_discovery_backend = consul",
        "local": "bind :5672\nserver s 127.0.0.1:5673",
    }
    with pytest.raises(UserInputError, match=message):
        load(tmp_path, services, files)


@pytest.mark.parametrize("first_tag", ["4.0.10-management", "4.0-management"])
def test_brokers_with_different_patch_releases_run_the_oldest(tmp_path: Path, first_tag: str) -> None:
    services = brokers()
    services["a"]["image"] = f"rabbitmq:{first_tag}"
    services["b"]["image"] = "rabbitmq:4.0.5"

    assert load(tmp_path, services, {}).version == "4.0.5"
