"""Bitnami's image and images that are built by hand are planned with the settings that they would have."""

from __future__ import annotations

import pytest
import yaml

from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import MemberFiles, find_file
from pytest_rmqha.config.source.deployment import Storage
from pytest_rmqha.deployment.loader import load_deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import BY_OPERATOR, BY_SCRIPT
from tests.support.advice import write_files

STRATEGY = "cluster_partition_handling"
AUTOHEAL = f"{STRATEGY} = autoheal\n"
DISC_NODE = "it is a disc node, although its variables ask for a RAM node."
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


def bitnami(variables=None, **body):
    """Return three services, of which elm and ash join oak."""
    services = {}
    for name, node_type in {"oak": "stats", "elm": "queue-disc", "ash": "queue-ram"}.items():
        environment = {"RABBITMQ_NODE_NAME": f"bus@{name}", "RABBITMQ_NODE_TYPE": node_type, **(variables or {})}
        if name != "oak":
            environment["RABBITMQ_CLUSTER_NODE_NAME"] = "bus@oak"
        services[name] = {"image": "bitnami/rabbitmq:3.13.7-debian-12-r2", "environment": environment, **body}
    return services


def own(image="acme/rabbit-node"):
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

    deployment = load(tmp_path, bitnami(variables=variables, volumes=["./state:/bitnami"], user="1001"))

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
    deployment = load(tmp_path, bitnami(volumes=[mount]), {file: AUTOHEAL})

    values = read_values(deployment)
    assert values[STRATEGY] == strategy
    assert ("default_user" in values) is is_generated
    assert any("NOT TESTED" in text for text in deployment.assumptions) is (strategy == "ignore")


def test_bitnami_brokers_with_the_default_node_name_are_refused(tmp_path):
    with pytest.raises(UserInputError, match="node name of oak: got rabbit@localhost"):
        load(tmp_path, bitnami(variables={"RABBITMQ_NODE_NAME": ""}))


def test_separate_clusters_are_not_joined(tmp_path):
    services = bitnami()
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

    assert (STRATEGY in read_values(load(tmp_path, own(image), files))) is is_built


def test_application_is_not_built_from_the_dockerfile_of_the_brokers(tmp_path):
    files = {**OLD_IMAGE, "README.md": "docker build -t acme/rabbit-worker app"}

    deployment = load(tmp_path, {**own(), "worker": {"image": "acme/rabbit-worker"}}, files)

    assert deployment.ignored == ("service worker",)


def test_version_of_an_own_image_is_that_which_its_dockerfiles_install(tmp_path):
    assert load(tmp_path, own(), OLD_IMAGE).version == "3.6.2"


def test_stated_version_replaces_an_old_image_and_keeps_its_settings(tmp_path):
    deployment = load(tmp_path, own(), {**OLD_IMAGE, "rmqha.yaml": "version: '3.8'"})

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

    assert load(tmp_path, own("our-rabbit"), files).topology.joined_by == BY_SCRIPT
