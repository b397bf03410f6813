"""Bitnami's image and images that are built by hand are planned with the settings that they would have."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles, find_file
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.topology import BY_DISCOVERY, BY_OPERATOR, BY_SCRIPT
from tests.support.advice import write_files

STRATEGY = "cluster_partition_handling"
AUTOHEAL = f"{STRATEGY} = autoheal\n"
DISC_NODE = "it is a disc node, although its variables ask for a RAM node."
PEERS = "cluster_formation.classic_config.nodes.1 = bus@oak\n"
NO_JOIN = "without it, no join succeeds."
JOIN = "#!/bin/sh\nrabbitmq-server &\nrabbitmqctl join_cluster rabbit@$CLUSTER_WITH\n"
OLD_IMAGE = {
    "base/Dockerfile": "FROM centos\nRUN yum install -y rabbitmq-server-3.6.2-1.noarch.rpm\n",
    "node/Dockerfile": "FROM acme/base\nCOPY rabbitmq.conf /etc/rabbitmq/\nCOPY join.sh /\nCMD /join.sh\n",
    "node/rabbitmq.conf": AUTOHEAL,
    "node/join.sh": JOIN,
    "build.sh": "docker build -t acme/rabbit-node node\n",
}


def load(folder, services, files=None):
    write_files(folder, {"compose.yaml": yaml.safe_dump({"services": services}, sort_keys=False), **(files or {})})
    return load_deployment(folder)


def read_values(deployment, service="oak"):
    settings = read_settings(MemberFiles(deployment.services[service].files))
    return {key: setting.value for key, setting in settings.values.items()}


def make_bitnami_services(variables=None, **body):
    """Return three services, of which elm and ash join oak."""
    services = {}
    for name, node_type in {"oak": "stats", "elm": "queue-disc", "ash": "queue-ram"}.items():
        environment = {"RABBITMQ_NODE_NAME": f"bus@{name}", "RABBITMQ_NODE_TYPE": node_type, **(variables or {})}
        if name != "oak":
            environment["RABBITMQ_CLUSTER_NODE_NAME"] = "bus@oak"
        services[name] = {"image": "bitnami/rabbitmq:3.13.7-debian-12-r2", "environment": environment, **body}
    return services


def make_own_services(image="acme/rabbit-node"):
    return {
        "oak": {"image": image, "ports": [5672]},
        "elm": {"image": image, "environment": {"CLUSTER_WITH": "oak", "RAM_NODE": "true"}},
    }


def test_bitnami_variables_become_settings_of_the_official_image(tmp_path):
    variables = {
        "RABBITMQ_CLUSTER_PARTITION_HANDLING": "pause_minority",
        "RABBITMQ_VM_MEMORY_HIGH_WATERMARK": "55%",
        "RABBITMQ_ERL_COOKIE": "field-only-cookie",
        "RABBITMQ_PLUGINS": "rabbitmq_management,rabbitmq_shovel",
    }

    deployment = load(tmp_path, make_bitnami_services(variables=variables, volumes=["./state:/bitnami"], user="1001"))

    topology = deployment.topology
    oak = deployment.services["oak"]
    values = read_values(deployment)
    assert dict(topology.images)["broker"] == "rabbitmq:3.13.7-management"
    assert topology.joined_by == BY_OPERATOR
    assert f"ash: {DISC_NODE}" in deployment.substitutions
    assert oak.settings == {
        "environment": {
            "RABBITMQ_NODENAME": "bus@oak",
            "RABBITMQ_NODE_TYPE": "stats",
            "RABBITMQ_ERLANG_COOKIE": "field-only-cookie",
        }
    }
    assert oak.storage == {"/var/lib/rabbitmq": Storage.LASTING}
    assert values[STRATEGY] == "pause_minority"
    assert values["vm_memory_high_watermark.relative"] == "0.550"
    assert values["disk_free_limit.relative"] == "1.0"
    assert "rabbitmq_shovel" in find_file(oak.files, "enabled_plugins").text


@pytest.mark.parametrize(
    ("file", "mount", "strategy", "is_generated"),
    [
        ("a.conf", "./a.conf:/bitnami/rabbitmq/conf/rabbitmq.conf", "autoheal", False),
        ("a.conf", "./a.conf:/opt/bitnami/rabbitmq/etc/rabbitmq/rabbitmq.conf", "autoheal", False),
        ("conf/custom.conf", "./conf:/bitnami/rabbitmq/conf", "autoheal", True),
        ("state/rabbitmq/conf/rabbitmq.conf", "./state:/bitnami", "autoheal", False),
        ("a.conf", "./a.conf:/bitnami/conf/rabbitmq.conf", "ignore", True),
    ],
)
def test_bitnami_reads_mounted_settings_as_its_scripts_do(tmp_path, file, mount, strategy, is_generated):
    deployment = load(tmp_path, make_bitnami_services(volumes=[mount]), {file: AUTOHEAL})

    values = read_values(deployment)
    assert values[STRATEGY] == strategy
    assert ("default_user" in values) is is_generated
    assert any("NOT TESTED" in text for text in deployment.assumptions) is (strategy == "ignore")


@pytest.mark.parametrize(
    ("tag", "web_access", "is_local"), [("3.12.8", "", None), ("3.13.7", "", "true"), ("3.13.7", "yes", "false")]
)
def test_bitnami_user_is_local_by_default_in_later_images(tmp_path, tag, web_access, is_local):
    variables = {"RABBITMQ_USERNAME": "app", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": web_access}
    services = make_bitnami_services(variables=variables)
    for body in services.values():
        body["image"] = f"bitnami/rabbitmq:{tag}"

    assert read_values(load(tmp_path, services)).get("loopback_users.app") == is_local


def test_bitnami_brokers_with_the_default_node_name_are_refused(tmp_path):
    with pytest.raises(UserInputError, match="node name of oak: got rabbit@localhost"):
        load(tmp_path, make_bitnami_services(variables={"RABBITMQ_NODE_NAME": ""}))


@pytest.mark.parametrize(
    ("tmpfs", "volumes", "moved", "storage"),
    [
        ("/bitnami/rabbitmq/mnesia", [], ["/var/lib/rabbitmq"], Storage.TMPFS),
        ("/bitnami:size=1g", [], ["/var/lib/rabbitmq:size=1g"], Storage.TMPFS),
        ("/bitnami/rabbitmq/mnesia", ["./state:/bitnami"], ["/var/lib/rabbitmq"], Storage.TMPFS),
        ("/bitnami", ["./state:/bitnami/rabbitmq/mnesia"], [], Storage.LASTING),
    ],
)
def test_bitnami_data_is_on_a_tmpfs_if_that_is_the_innermost_mount(
    tmp_path: Path, tmpfs: str, volumes: list[str], moved: list[str], storage: Storage
) -> None:
    oak = load(tmp_path, make_bitnami_services(tmpfs=[tmpfs], volumes=volumes)).services["oak"]

    assert oak.storage == {"/var/lib/rabbitmq": storage}
    assert oak.settings.get("tmpfs", []) == moved


@pytest.mark.parametrize(("text", "folder"), [(f"# {PEERS}", "/bitnami/rabbitmq/conf"), (PEERS, "/bitnami/conf")])
def test_ineffective_peer_list_does_not_excuse_an_ignored_seed(tmp_path: Path, text: str, folder: str) -> None:
    services = make_bitnami_services({"RABBITMQ_NODE_TYPE": "stats"}, volumes=[f"./a.conf:{folder}/rabbitmq.conf"])

    with pytest.raises(UserInputError, match="RABBITMQ_NODE_TYPE of elm, ash"):
        load(tmp_path, services, {"a.conf": text})


def test_effective_peer_list_excuses_an_ignored_seed(tmp_path: Path) -> None:
    services = make_bitnami_services(
        {"RABBITMQ_NODE_TYPE": "stats"}, volumes=["./a.conf:/bitnami/rabbitmq/conf/custom.conf"]
    )

    assert load(tmp_path, services, {"a.conf": PEERS}).topology.joined_by == BY_DISCOVERY


def test_bitnami_init_scripts_are_noted_as_not_tested(tmp_path: Path) -> None:
    deployment = load(
        tmp_path, make_bitnami_services(volumes=["./init:/docker-entrypoint-initdb.d"]), {"init/a.sh": "true\n"}
    )

    assert any("initdb.d do not run" in text and "NOT TESTED" in text for text in deployment.substitutions)


def test_bitnami_settings_in_a_named_volume_are_refused(tmp_path: Path) -> None:
    with pytest.raises(UserInputError, match="a named volume at /bitnami/rabbitmq/conf"):
        load(tmp_path, make_bitnami_services(volumes=["settings:/bitnami/rabbitmq/conf"]))


@pytest.mark.parametrize("cookie", ["", "field-only-cookie"])
def test_bitnami_peer_list_without_a_cookie_is_noted(tmp_path: Path, cookie: str) -> None:
    services = make_bitnami_services(
        {"RABBITMQ_ERL_COOKIE": cookie}, volumes=["./a.conf:/bitnami/rabbitmq/conf/rabbitmq.conf"]
    )
    for body in services.values():
        body["environment"].pop("RABBITMQ_CLUSTER_NODE_NAME", None)

    deployment = load(tmp_path, services, {"a.conf": PEERS})

    notes = [text for text in deployment.assumptions if NO_JOIN in text]
    assert len(notes) == (0 if cookie else 1)


def test_link_out_of_the_project_in_bitnami_settings_is_not_copied(tmp_path: Path) -> None:
    project = tmp_path / "project"
    write_files(tmp_path, {"outside.txt": "private\n", "project/shared.conf": AUTOHEAL, "project/conf/a.txt": ""})
    (project / "conf/outside.txt").symlink_to(tmp_path / "outside.txt")
    (project / "conf/custom.conf").symlink_to(project / "shared.conf")

    deployment = load(project, make_bitnami_services(volumes=["./conf:/bitnami/rabbitmq/conf"]))

    assert find_file(deployment.services["oak"].files, "outside.txt") is None
    assert any("./conf/outside.txt is not copied" in text for text in deployment.substitutions)
    assert read_values(deployment)[STRATEGY] == "autoheal"


def test_separate_clusters_are_not_joined(tmp_path):
    services = make_bitnami_services()
    services["fir"] = {**services["oak"], "environment": {"RABBITMQ_NODE_NAME": "bus@fir"}}
    services["ash"]["environment"]["RABBITMQ_CLUSTER_NODE_NAME"] = "bus@fir"

    with pytest.raises(UserInputError, match="separate clusters around oak, fir"):
        load(tmp_path, services)


@pytest.mark.parametrize(
    ("image", "instructions", "is_built"),
    [
        ("acme/rabbitmq:3.13", "docker build -t acme/rabbitmq:3.13 .", True),
        ("other/rabbitmq:3.13", "docker build -t acme/rabbitmq:3.13 .", False),
        ("acme/rabbitmq:3.12", "docker build -t acme/rabbitmq:3.13 .", False),
        ("acme/rabbitmq:3.13", "docker pull acme/rabbitmq:3.13", False),
    ],
)
def test_image_with_an_owner_is_built_only_if_the_folder_builds_it(tmp_path, image, instructions, is_built):
    dockerfile = "FROM rabbitmq:3.13-management\nCOPY rabbitmq.conf /etc/rabbitmq/\n"
    files = {"Dockerfile": dockerfile, "rabbitmq.conf": AUTOHEAL, "README.md": instructions}

    assert (STRATEGY in read_values(load(tmp_path, make_own_services(image), files))) is is_built


def test_application_is_not_built_from_the_dockerfile_of_the_brokers(tmp_path):
    files = {**OLD_IMAGE, "README.md": "docker build -t acme/rabbit-worker app"}

    deployment = load(tmp_path, {**make_own_services(), "worker": {"image": "acme/rabbit-worker"}}, files)

    assert deployment.ignored == ("service worker",)


def test_version_of_an_own_image_is_that_which_its_dockerfiles_install(tmp_path):
    deployment = load(tmp_path, make_own_services(), OLD_IMAGE)

    assert deployment.version == "3.6.2"
    assert "The brokers run RabbitMQ 3.6.2, which base/Dockerfile:2 names." in deployment.assumptions


@pytest.mark.parametrize(
    ("command", "is_base"),
    [
        ("", False),
        ("docker build -t acme/old legacy", False),
        ("docker build -t acme/rabbit ../other", False),
        ("docker build -t acme/rabbit ./legacy", True),
    ],
)
@pytest.mark.parametrize("stated_version", ["", "3.13"])
def test_another_dockerfile_gives_the_version_only_if_it_builds_the_base(
    tmp_path: Path, command: str, is_base: bool, stated_version: str
) -> None:
    files = {
        "node/Dockerfile": "FROM acme/rabbit:latest\nEXPOSE 5672\n",
        "legacy/Dockerfile": "FROM rabbitmq:3.6\n",
        "build.sh": command,
        "rmqha.yaml": "roles: {oak: broker, elm: broker}\n",
    }
    if stated_version:
        files["rmqha.yaml"] += f"version: '{stated_version}'\n"

    deployment = load(tmp_path, {"oak": {"build": "node"}, "elm": {"build": "node"}}, files)

    notes = deployment.assumptions + deployment.substitutions
    is_replaced = deployment.services["oak"].build is None
    assert any("3.6, which legacy/Dockerfile:1 names" in text for text in notes) is is_base
    assert deployment.version == (stated_version or ("3.6" if is_base else ""))
    assert is_replaced is (is_base and bool(stated_version))


def test_settings_and_cookie_that_are_lost_with_an_old_image_are_noted(tmp_path: Path) -> None:
    deployment = load(tmp_path, make_own_services(), {**OLD_IMAGE, "rmqha.yaml": "version: '3.8'"})

    assert any("settings that a RUN step or the base" in text for text in deployment.substitutions)
    assert any(NO_JOIN in text for text in deployment.assumptions)


def test_stated_version_replaces_an_old_image_and_keeps_its_settings(tmp_path):
    deployment = load(tmp_path, make_own_services(), {**OLD_IMAGE, "rmqha.yaml": "version: '3.8'"})

    assert deployment.services["oak"].image == "rabbitmq:3.8-management"
    assert deployment.topology.joined_by == BY_OPERATOR
    assert f"elm: {DISC_NODE}" in deployment.substitutions
    assert read_values(deployment)[STRATEGY] == "autoheal"


def test_script_that_supervisord_starts_joins_the_brokers(tmp_path):
    files = {
        "Dockerfile": "FROM rabbitmq:3.13\nCOPY join.sh programs.conf /opt/\nCMD supervisord -c /opt/programs.conf\n",
        "programs.conf": "[program:join]\ncommand=/opt/join.sh\n",
        "join.sh": JOIN,
    }

    assert load(tmp_path, make_own_services("our-rabbit"), files).topology.joined_by == BY_SCRIPT
