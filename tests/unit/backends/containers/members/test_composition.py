"""The run's private Compose project, and the hosts on which its services run."""

from __future__ import annotations

import copy
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import Mock

import pytest

from pytest_rmqha.backends.common.accounts import Secrets
from pytest_rmqha.backends.containers.members import project, restart_loop
from pytest_rmqha.backends.containers.members.composition import Composition
from pytest_rmqha.backends.containers.members.member_setup import PreflightContainer
from pytest_rmqha.backends.containers.startup import bring_up
from pytest_rmqha.base import waiting
from pytest_rmqha.base.dialling import PortState
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.errors import ToolFailed, UnsupportedSetting, UserInputError
from pytest_rmqha.importers.compose.container_settings import PROJECT
from pytest_rmqha.model.releases.series import Series
from tests.support.compositions import ENGINE, IMAGES, LABELS, OFFICIAL, make_composition
from tests.support.inputs.topologies import make_topology


def test_every_member_gets_its_image_the_labels_and_no_restart_policy() -> None:
    services = make_composition(make_topology(2, balancers=2), {"rmq1": {"restart": "always"}}).render()["services"]

    assert {name: body["image"] for name, body in services.items()} == {
        "rmq1": "b:1",
        "rmq2": "b:1",
        "lb1": "l:1",
        "lb2": "l:1",
        "rmqha-toxiproxy": "t:1",
        "rmqha-client": "c:1",
    }
    assert {(body["labels"]["rmqha.run"], body["restart"]) for body in services.values()} == {("r1", "no")}
    assert [services[f"rmqha-{role}"]["labels"]["rmqha.role"] for role in ("client", "toxiproxy")] == [
        "client",
        "toxiproxy",
    ]


def test_without_links_there_is_no_toxiproxy() -> None:
    assert set(make_composition(make_topology(1, balancers=0)).render()["services"]) == {"rmq1", "rmqha-client"}


def test_member_and_sidecar_use_only_the_network_of_their_host() -> None:
    user_settings = {
        "ports": [{"target": 5672, "published": "5672"}],
        "dns": ["198.18.40.53"],
        "extra_hosts": ["a:198.18.0.9"],
    }
    user_settings |= {
        "hostname": "host1",
        "networks": {"stack": None},
        "sysctls": {"net.core.somaxconn": "1", "kernel.x": "2"},
    }
    composition = make_composition(
        make_topology(2), {"rmq1": user_settings, "sidecar": {"network_mode": "service:rmq1"}}
    )
    source = copy.deepcopy(composition.source)

    document = composition.render()

    assert {name: body["network_mode"] for name, body in document["services"].items()} == {
        "rmq1": "container:rmqha-r1-host-198.18.40.10",
        "sidecar": "container:rmqha-r1-host-198.18.40.10",
        "rmq2": "container:rmqha-r1-host-198.18.40.20",
        "lb1": "container:rmqha-r1-host-198.18.40.101",
        "rmqha-client": "container:rmqha-r1-host-198.18.40.199",
        "rmqha-toxiproxy": "container:rmqha-r1-switch",
    }
    assert document["services"]["rmq1"].keys() & user_settings.keys() == {"sysctls"}
    assert document["services"]["rmq1"]["sysctls"] == {"kernel.x": "2"}
    assert document["networks"] == {}
    assert composition.source == source


def test_another_service_on_the_network_moves_to_the_uplink_without_its_ports() -> None:
    web = {"networks": {"stack": {"aliases": ["shop"]}}, "ports": [{"target": 80, "published": "80"}]}
    fixed = {"networks": {"stack": {"ipv4_address": "198.18.40.197"}}}
    composition = make_composition(make_topology(1), {"web": web, "fixed": fixed})

    document = composition.render()

    body = document["services"]["web"]
    assert document["networks"] == {"stack": {"name": "rmqha-r1", "external": True}}
    assert "ports" not in body and "host1:198.18.40.10" in body["extra_hosts"]
    assert f"{body['networks']['stack']['ipv4_address']} web shop\n" in composition.hosts.find("rmq1").hosts_file
    assert composition.addresses.machine == "198.18.40.198"


def test_project_resources_are_labelled_and_lose_their_fixed_names() -> None:
    external = {"external": True, "name": "theirs"}
    document = make_composition(
        make_topology(),
        {"web": {"image": "nginx"}},
        name=PROJECT,
        networks={"stack": {}, "default": None, "front": external},
        volumes={"data1": {"name": f"{PROJECT}_data1"}, "certificates": external},
    ).render()

    assert "name" not in document
    assert document["services"]["web"] == {"image": "nginx", "labels": LABELS, "pids_limit": 4096}
    assert document["networks"] == {"default": {"labels": LABELS}, "front": external}
    assert document["volumes"] == {"data1": {"labels": LABELS}, "certificates": external}


def test_compose_file_overrides_the_defaults() -> None:
    composition = make_composition(
        make_topology(), {"rmq1": {"ulimits": {"nofile": 5}, "environment": {"http_proxy": "x"}}}
    )
    composition.open_files = {"broker": 7, "balancer": 9}

    rendered = composition.render()["services"]

    assert (rendered["rmq1"]["ulimits"], rendered["rmq1"]["environment"]["http_proxy"]) == ({"nofile": 5}, "x")
    assert [rendered[name]["ulimits"]["nofile"]["soft"] for name in ("rmq2", "lb1")] == [7, 9]
    assert rendered["lb1"]["environment"]["http_proxy"] == rendered["rmqha-client"]["environment"]["HTTPS_PROXY"] == ""


def test_schedulers_of_brokers_are_not_bound_to_the_cores_that_they_share() -> None:
    bind_type = "RABBITMQ_SCHEDULER_BIND_TYPE"

    rendered = make_composition(make_topology(2), {"rmq1": {"environment": {bind_type: "db"}}}).render()["services"]

    assert [rendered[name]["environment"].get(bind_type) for name in ("rmq1", "rmq2", "lb1")] == ["u", "u", None]


def test_the_runs_variables_replace_those_of_brokers_only() -> None:
    composition = make_composition(make_topology(2), {"rmq1": {"environment": {project.COOKIE: "theirs"}}})
    composition.variables = {project.COOKIE: "ours"}

    rendered = composition.render()["services"]

    assert [rendered[name]["environment"].get(project.COOKIE) for name in ("rmq1", "rmq2", "lb1")] == [
        "ours",
        "ours",
        None,
    ]


def test_only_images_without_a_restart_loop_get_one() -> None:
    composition = make_composition(make_topology(2))
    composition.service_images["rmq2"] = "official"

    rendered = composition.render()["services"]

    assert "entrypoint" not in rendered["rmq1"]
    assert (rendered["rmq2"]["image"], rendered["rmq2"]["entrypoint"]) == (
        "official",
        restart_loop.wrap_entrypoint({}, OFFICIAL),
    )


def test_deployment_keeps_dollars_and_restart_policy_and_gets_private_volumes() -> None:
    settings = {"environment": {"PASSWORD": "a$b${c}"}, "command": ("sh", "-c", "echo $HOME")}
    services = {"rmq1": Service(settings=settings, volumes=("/data",), hidden=("/logs",), restart="no")}
    files = Configuration.of_deployment(Deployment(Path(), make_topology(1, balancers=0), services))

    document = Composition(
        ENGINE, files, project.render_services(services), {**IMAGES, "broker": "official"}, {}
    ).render()

    body = document["services"]["rmq1"]
    assert (body["environment"]["PASSWORD"], body["command"]) == ("a$$b$${c}", ["sh", "-c", "echo $$HOME"])
    assert body["entrypoint"][2] == project.escape(restart_loop.render_script(restarts=False, has_start_script=True))
    assert [(volume["source"], volume["target"], volume["volume"]["nocopy"]) for volume in body["volumes"]] == [
        ("rmq1-0", "/data", False),
        ("rmq1-1", "/logs", True),
    ]
    assert document["volumes"] == {"rmq1-0": {"labels": LABELS}, "rmq1-1": {"labels": LABELS}}


def test_a_broker_reaches_the_distribution_ports_of_its_peers_through_its_own_link_proxies() -> None:
    hosts = make_composition(make_topology()).hosts

    assert hosts.find("rmq2").redirects == {
        (peer, port): proxy
        for peer, proxy in (("198.18.40.10", "198.18.40.203"), ("198.18.40.30", "198.18.40.204"))
        for port in (4369, 25672)
    }
    assert hosts.find("lb1").redirects == {}
    assert "198.18.40.10 host1 rmq1\n" in hosts.find("rmq2").hosts_file


def test_a_link_is_an_epmd_and_a_distribution_proxy() -> None:
    created: list[Any] = []
    proxies = SimpleNamespace(version=lambda: "2", populate=created.extend)
    composition = make_composition(make_topology(2))
    stack = Mock(proxies=proxies, composition=composition, link_map=composition.addresses.links[:1])

    bring_up.start_links(stack)

    assert created == [
        {"name": "rmq1>rmq2:epmd", "listen": "198.18.40.201:4369", "upstream": "198.18.40.20:4369", "enabled": True},
        {"name": "rmq1>rmq2:dist", "listen": "198.18.40.201:25672", "upstream": "198.18.40.20:25672", "enabled": True},
    ]


@pytest.mark.parametrize(("variable", "port"), [("RABBITMQ_DIST_PORT", 9100), ("RABBITMQ_NODE_PORT", 25672)])
def test_link_forwards_the_port_that_its_target_is_given(variable: str, port: int) -> None:
    topology = make_topology(2)
    first, second = topology.brokers
    second = replace(second, environment=((variable, "9100"),))

    composition = make_composition(replace(topology, brokers=(first, second)))

    assert composition.render()["services"]["rmq2"]["environment"]["RABBITMQ_DIST_PORT"] == str(port)
    assert set(composition.hosts.find("rmq1").redirects) == {(second.address, 4369), (second.address, port)}
    assert set(composition.hosts.find("rmq2").redirects) == {(first.address, 4369), (first.address, 25672)}


def test_broker_that_bypasses_the_link_proxies_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting._Process, "scale", 0.001)
    proxied = Mock(dialled=lambda: PortState.OPEN)
    elsewhere = Mock(dialled=lambda: PortState.REFUSED, distribution_port=9100)

    with pytest.raises(UnsupportedSetting, match="does not listen for its peers on port 9100"):
        bring_up.require_proxied_ports(Mock(nodes=[proxied, elsewhere]))


def test_members_with_one_address_share_a_host() -> None:
    topology = make_topology(2)
    hosts = make_composition(
        replace(topology, balancers=(replace(topology.balancers[0], address=topology.brokers[0].address),))
    ).hosts

    assert hosts.network_mode("lb1") == hosts.network_mode("rmq1") != hosts.network_mode("rmq2")
    assert [hosts.is_shared(name) for name in ("lb1", "rmq1", "rmq2")] == [True, True, False]


@pytest.mark.parametrize(
    ("series", "stated", "cookie", "added"),
    [
        (Series("4.1"), {}, "ours", {}),
        (Series("4.2"), {}, "ours", {}),
        (Series("4.2", "mnesia"), {}, "ours", {"RABBITMQ_FEATURE_FLAGS": "-khepri_db"}),
        (Series("4.2"), {project.COOKIE: "theirs"}, "ours", {project.COOKIE: "ours"}),
        (Series("4.2"), {project.COOKIE: "theirs"}, "", {}),
    ],
)
def test_brokers_get_only_the_variables_that_the_run_needs(
    series: Series, stated: dict[str, str], cookie: str, added: dict[str, str]
) -> None:
    topology = make_topology(2)
    topology = replace(
        topology, brokers=(topology.brokers[0], replace(topology.brokers[1], environment=tuple(stated.items())))
    )

    assert project.find_broker_variables(topology, series, cookie) == added


class Creation:
    """A stack whose hosts and containers are only noted in ``done``."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *, is_sealed: bool = False, is_free: bool = True) -> None:
        self.done: list[str] = []
        self.topology, self.images = replace(make_topology(), is_sealed=is_sealed), IMAGES
        self.composition = make_composition(self.topology)
        self.composition.hosts = self.hosts = cast(Any, SimpleNamespace(list_misplaced=lambda _: []))
        self.hosts.create_uplink = lambda _: is_free
        self.hosts.start = lambda with_uplink: self.done.append(f"uplink: {with_uplink}")
        self.engine = SimpleNamespace(
            client=SimpleNamespace(version=dict),
            helper_labels=LABELS,
            put=lambda *_: None,
            clashing_networks=lambda _: ["other"],
        )
        self.project, self.secrets, self.enter_network = SimpleNamespace(create=bool), Secrets(), bool
        self.disks = SimpleNamespace(obstacle="disks are turned off")
        monkeypatch.setattr(bring_up, "settle_limits", lambda _: None)
        monkeypatch.setattr(bring_up, "copy_files", lambda _: self.done.append("files"))


@pytest.mark.parametrize(
    ("is_sealed", "is_free", "uplink"), [(False, True, True), (False, False, False), (True, True, False)]
)
def test_only_an_unsealed_stack_on_a_free_subnet_gets_an_uplink(
    monkeypatch: pytest.MonkeyPatch, is_sealed: bool, is_free: bool, uplink: bool
) -> None:
    stack: Any = Creation(monkeypatch, is_sealed=is_sealed, is_free=is_free)
    bring_up.create_containers(stack)

    assert stack.done == [f"uplink: {uplink}", "files"]


def test_other_services_need_a_free_subnet(monkeypatch: pytest.MonkeyPatch) -> None:
    stack: Any = Creation(monkeypatch, is_free=False)
    stack.composition.on_uplink = {"web": "198.18.40.7"}

    with pytest.raises(UserInputError, match=r"already used by other; .* for web"):
        bring_up.create_containers(stack)
    assert stack.done == []


def test_bring_up_ends_at_a_leak_or_a_misplaced_container(monkeypatch: pytest.MonkeyPatch) -> None:
    def leak(with_uplink: bool) -> None:
        raise ToolFailed("not sealed")

    stack: Any = Creation(monkeypatch)
    stack.hosts.list_misplaced = lambda _: ["rmq2"]
    with pytest.raises(ToolFailed, match="created rmq2 outside the run's network"):
        bring_up.create_containers(stack)

    stack.hosts.start = leak
    with pytest.raises(ToolFailed, match="not sealed"):
        bring_up.create_containers(stack)
    assert "files" not in stack.done


def test_every_service_of_the_user_has_a_limit_on_processes() -> None:
    services = make_composition(make_topology(2, balancers=1), {"sidecar": {"network_mode": "service:rmq1"}}).render()[
        "services"
    ]

    limited = {name for name, body in services.items() if body.get("pids_limit") == 4096}
    assert limited == {"rmq1", "rmq2", "lb1", "sidecar"}


@pytest.mark.parametrize(
    ("stated", "limit"),
    [
        ({"pids_limit": 500}, 500),
        ({"pids_limit": -1}, 4096),
        ({"deploy": {"resources": {"limits": {"pids": 9000}}}}, 9000),
        ({"deploy": {"resources": {"limits": {"memory": "1073741824"}}}}, 4096),
    ],
)
def test_a_stated_limit_on_processes_is_kept_and_both_spellings_agree(stated: dict[str, Any], limit: int) -> None:
    body = make_composition(make_topology(1, balancers=0), {"rmq1": stated}).render()["services"]["rmq1"]

    assert body["pids_limit"] == limit
    assert "deploy" not in body or body["deploy"]["resources"]["limits"]["pids"] == limit


def test_the_preflight_has_a_limit_on_processes() -> None:
    client = Mock()
    client.containers.create.side_effect = ToolFailed("no engine")

    with pytest.raises(ToolFailed):
        PreflightContainer(client, make_topology(1).brokers[0], "b:1", LABELS, {}).run("true", [], [])

    assert client.containers.create.call_args.kwargs["pids_limit"] == 4096
