"""A StatefulSet gives its copy the files and variables that its pods would have."""

import base64
import json

import pytest

from pytest_rmqha.base.masking.known import masked
from tests.support.kubernetes_folders import copy_resources, load, read_first_broker, refuse

COMMAND = '"cp /settings/* /etc/rabbitmq/"'
MOUNT = "            - {name: data, mountPath: /var/lib/rabbitmq}\n"
NO_DISCOVERY = ("    cluster_formation.peer_discovery_backend = k8s\n", "")
VOLUMES = "      volumes:\n"


def test_pods_get_their_names_files_and_substitutes(tmp_path):
    files = load(copy_resources(tmp_path, "statefulset"))
    service = files.deployment.services["orders-1"]

    assert files.node_names["orders-1"] == "rabbit@orders-1.orders-nodes.default.svc.cluster.local"
    assert "orders-1.orders-nodes.default.svc.cluster.local" in files.topology.hosts[1].aliases
    assert {file.target for file in service.files} == {
        "/etc/rabbitmq/rabbitmq.conf",
        "/etc/rabbitmq/enabled_plugins",
        "/etc/rabbitmq/conf.d/zz-rmqha-peers.conf",
    }
    assert service.hidden == ("/etc/rabbitmq",)
    assert service.settings["environment"]["RABBITMQ_DEFAULT_PASS"] == "rmqha-substitute"
    assert "RABBITMQ_ERLANG_COOKIE" not in service.settings["environment"]
    assert any("orders-secrets is not readable in the folder" in text for text in files.deployment.substitutions)


@pytest.mark.parametrize(
    "script",
    [
        "cp -Lr /settings/. /etc/rabbitmq",
        "cp /settings/rabbitmq.conf /secret/.erlang.cookie /etc/rabbitmq/; rm -f /var/lib/rabbitmq/.erlang.cookie",
        "set -e; cp /settings/rabbitmq.conf /etc/rabbitmq && echo '' >> /etc/rabbitmq/rabbitmq.conf && ls -l /etc",
        "cat /settings/rabbitmq.conf > /etc/rabbitmq/rabbitmq.conf\\nchown 999 /etc/rabbitmq/*",
    ],
)
def test_copied_settings_are_found(tmp_path, script):
    folder = copy_resources(tmp_path, "statefulset", (COMMAND, f'"{script}"'), NO_DISCOVERY)
    assert read_first_broker(folder)["heartbeat"].value == "20"


@pytest.mark.parametrize(
    "script",
    [
        "envsubst < /settings/rabbitmq.conf > /etc/rabbitmq/rabbitmq.conf",
        "cp /settings/* /etc/rabbitmq; echo heartbeat=0 >> /etc/rabbitmq/rabbitmq.conf",
        "cp /settings/* /etc/rabbitmq; sed -i s/20/0/ /etc/rabbitmq/rabbitmq.conf",
        "cp /in-the-image/rabbitmq.conf /etc/rabbitmq/",
        "cp /settings/$STAGE.conf /etc/rabbitmq/rabbitmq.conf",
    ],
)
def test_command_that_may_write_other_settings_is_refused(tmp_path, script):
    folder = copy_resources(tmp_path, "statefulset", (COMMAND, f'"{script}"'))
    assert "command of the container copy-settings in" in str(refuse(folder))


def test_settings_are_read_only_where_the_broker_looks_for_them(tmp_path):
    folder = copy_resources(
        tmp_path,
        "statefulset",
        (COMMAND, '"true"'),
        NO_DISCOVERY,
        (MOUNT, f"{MOUNT}            - {{name: settings, mountPath: /conf}}\n"),
    )
    assert "heartbeat" not in read_first_broker(folder)
    assert any("do not read /conf/rabbitmq.conf" in text for text in load(folder).deployment.assumptions)

    brokers = folder / "brokers.yaml"
    variable = "            - {name: RABBITMQ_CONFIG_FILE, value: /conf/rabbitmq}\n"
    brokers.write_text(brokers.read_text().replace("          env:\n", f"          env:\n{variable}"))
    assert read_first_broker(folder)["heartbeat"].value == "20"


def test_secret_in_the_folder_is_used_and_masked(tmp_path):
    folder = copy_resources(tmp_path, "statefulset")
    encoded = base64.b64encode(b"violet-harbour-42").decode()
    (folder / "secret.yaml").write_text(
        f"apiVersion: v1\nkind: Secret\nmetadata: {{name: orders-secrets}}\ndata: {{password: {encoded}}}\n"
        "stringData: {cookie: abcdefghijklmnop}\n"
    )

    environment = dict(load(folder).topology.brokers[0].environment)

    assert environment["RABBITMQ_DEFAULT_PASS"] == "violet-harbour-42"
    assert masked(f"a violet-harbour-42 b {encoded}") == "a *** b ***"


def test_missing_config_map_is_refused_with_the_command_that_makes_it(tmp_path):
    folder = copy_resources(tmp_path, "statefulset")
    (folder / "settings.yaml").unlink()
    (folder / "rabbitmq.conf").write_text("heartbeat = 20\n")

    from_files, from_cluster = refuse(folder).advice

    assert f"--from-file={folder}/rabbitmq.conf" in from_files.steps[0].line
    assert from_cluster.steps[0].line.startswith("kubectl get configmap")


@pytest.mark.parametrize(
    ("path", "is_refused"),
    [("/etc/rabbitmq/advanced.config", True), ("/etc/rabbitmq/conf.d/90-userDefined.conf", True), ("/etc/tls", False)],
)
def test_missing_secret_is_refused_only_if_it_may_hold_settings(tmp_path, path, is_refused):
    folder = copy_resources(
        tmp_path,
        "statefulset",
        (MOUNT, f"{MOUNT}            - {{name: more, mountPath: {path}}}\n"),
        (VOLUMES, f"{VOLUMES}        - {{name: more, secret: {{secretName: more}}}}\n"),
    )
    if is_refused:
        assert refuse(folder).got == "more"
    else:
        assert any(
            "The Secret more is not readable in the folder" in text for text in load(folder).deployment.substitutions
        )


def test_private_image_without_a_version_is_not_taken_for_the_newest(tmp_path):
    folder = copy_resources(tmp_path, "statefulset", ("rabbitmq:3.13-management", "registry.invalid/rabbitmq"))
    deployment = load(folder).deployment
    assert (deployment.version, deployment.topology.images) == ("", (("broker", "registry.invalid/rabbitmq"),))


@pytest.mark.parametrize("command", ["rabbitmqctl, set_policy, ha", "/in-the-image/poststart.sh"])
def test_hook_that_may_set_a_policy_is_named(tmp_path, command):
    hook = f"          lifecycle: {{postStart: {{exec: {{command: [{command}]}}}}}}\n"
    folder = copy_resources(tmp_path, "statefulset", ("          env:\n", f"{hook}          env:\n"))
    assert load(folder).deployment.skipped_setup == ("the postStart hook in brokers.yaml",)


def test_init_container_with_its_own_entrypoint_is_refused_until_it_is_ignored(tmp_path):
    folder = copy_resources(tmp_path, "statefulset", (f"          command: [sh, -c, {COMMAND}]\n", ""))
    [advice] = refuse(folder).advice

    (folder / "rmqha.yaml").write_text(json.dumps(advice.steps[0].settings))

    assert any("copy-settings does not run" in text for text in load(folder).deployment.substitutions)


def test_discovery_without_its_plugin_is_not_replaced(tmp_path):
    folder = copy_resources(tmp_path, "statefulset", (",rabbitmq_peer_discovery_k8s", ""))
    assert "add rabbitmq_peer_discovery_k8s to enabled_plugins" in str(refuse(folder))


def test_encrypted_secret_is_substituted_and_a_malformed_one_is_not_quoted(tmp_path):
    folder = copy_resources(tmp_path, "statefulset")
    heading = "apiVersion: v1\nkind: Secret\nmetadata: {name: orders-secrets}\n"
    (folder / "secret.yaml").write_text(heading + "data: {password: 'ENC[abc]'}\nsops: {version: 3}\n")
    assert dict(load(folder).topology.brokers[0].environment)["RABBITMQ_DEFAULT_PASS"] == "rmqha-substitute"

    (folder / "secret.yaml").write_text(heading + "stringData:\n  password: *amber-lantern\n")
    assert "secret.yaml:5" in str(refuse(folder))
    assert "amber-lantern" not in str(refuse(folder))
