"""A StatefulSet gives its copy the files and variables that its pods would have."""

import base64
import json

import pytest

from pytest_rmqha.base.masking.known import masked
from tests.support.inputs.kubernetes_folders import copy_resources, load, read_first_broker, refuse

COMMAND = '"cp /settings/* /etc/rabbitmq/"'
MOUNT = "            - {name: data, mountPath: /var/lib/rabbitmq}\n"
NO_DISCOVERY = ("    cluster_formation.peer_discovery_backend = k8s\n", "")
SUBSTITUTES = "envsubst < /settings/rabbitmq.conf > /etc/rabbitmq/rabbitmq.conf"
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
        "envsubst < /in-the-image/rabbitmq.conf > /etc/rabbitmq/rabbitmq.conf",
        "cp /settings/* /etc/rabbitmq; echo heartbeat=0 >> /etc/rabbitmq/rabbitmq.conf",
        "cp /settings/* /etc/rabbitmq; sed -i s/20/0/ /etc/rabbitmq/rabbitmq.conf",
        "cp /in-the-image/rabbitmq.conf /etc/rabbitmq/",
        "cp /settings/$STAGE.conf /etc/rabbitmq/rabbitmq.conf",
    ],
)
def test_command_that_may_write_other_settings_is_refused(tmp_path, script):
    folder = copy_resources(tmp_path, "statefulset", (COMMAND, f'"{script}"'))
    assert "command of the container copy-settings in" in str(refuse(folder))


def copy_with_script(tmp_path, script, variable):
    """Return resources whose init container has a variable, and runs a script that is in the ConfigMap."""
    return copy_resources(
        tmp_path,
        "statefulset",
        (f"command: [sh, -c, {COMMAND}]", f"command: [/bin/sh, /settings/prepare.sh]\n          env: [{variable}]"),
        ("  rabbitmq.conf: |", f"  prepare.sh: {script}\n  rabbitmq.conf: |"),
        ("heartbeat = 20", "heartbeat = ${BEAT}"),
        NO_DISCOVERY,
    )


def test_script_with_envsubst_is_followed(tmp_path):
    folder = copy_with_script(tmp_path, SUBSTITUTES, "{name: BEAT, value: '7'}")
    assert read_first_broker(folder)["heartbeat"].value == "7"


@pytest.mark.parametrize(
    "variable", ["{name: OTHER, value: '7'}", "{name: BEAT, valueFrom: {fieldRef: {fieldPath: metadata.name}}}"]
)
def test_envsubst_with_an_unknown_value_is_named_and_cannot_be_skipped(tmp_path, variable):
    error = refuse(copy_with_script(tmp_path, SUBSTITUTES, variable))

    assert error.got == "envsubst in /settings/prepare.sh"
    assert "ignore" not in error.remedy


def test_policy_in_the_instructions_is_named(tmp_path):
    folder = copy_resources(tmp_path, "statefulset")
    (folder / "README.md").write_text("kubectl exec orders-0 -- rabbitmqctl set_policy copies . '{}'")
    assert load(folder).deployment.skipped_setup == ("README.md",)


@pytest.mark.parametrize(
    ("instruction", "image"),
    [("RUN chmod 644 /opt/a", "rabbitmq:3.12-management"), ("ENTRYPOINT [/start]", "registry.invalid/rabbitmq")],
)
def test_own_image_is_read_from_its_dockerfile(tmp_path, instruction, image):
    folder = copy_resources(tmp_path, "statefulset", ("rabbitmq:3.13-management", "registry.invalid/rabbitmq"))
    (folder / "Dockerfile").write_text(f"FROM rabbitmq:3.12\n{instruction}\n")

    deployment = load(folder).deployment

    assert (deployment.version, deployment.topology.images) == ("3.12", (("broker", image),))


BITNAMI_RESOURCES = """
apiVersion: v1
kind: Secret
metadata: {name: bus}
stringData:
  rabbitmq.conf: |
    cluster_formation.peer_discovery_backend = rabbit_peer_discovery_k8s
    cluster_partition_handling = autoheal
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: bus}
spec:
  replicas: 3
  volumeClaimTemplates: [{metadata: {name: data}}]
  template:
    spec:
      volumes: [{name: settings, projected: {sources: [{secret: {name: bus}}]}}]
      containers:
        - name: rabbitmq
          image: docker.io/bitnami/rabbitmq:3.13.7-debian-12-r2
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: RABBITMQ_NODE_NAME, value: hare@$(POD).bus.default.svc.cluster.local}
            - {name: RABBITMQ_USE_LONGNAME, value: "true"}
            - {name: RABBITMQ_FORCE_BOOT, value: "yes"}
            - {name: RABBITMQ_PLUGINS, value: "rabbitmq_management, rabbitmq_peer_discovery_k8s, rabbitmq_shovel"}
          volumeMounts:
            - {name: settings, mountPath: /bitnami/rabbitmq/conf}
            - {name: data, mountPath: /bitnami/rabbitmq/mnesia}
"""


@pytest.mark.parametrize("repository", ["docker.io/bitnami", "registry.example/mirror"])
def test_pods_of_bitnamis_chart_run_on_the_official_image(tmp_path, repository):
    (tmp_path / "bus.yaml").write_text(BITNAMI_RESOURCES.replace("docker.io/bitnami", repository))

    files = load(tmp_path)

    deployment = files.deployment
    plugins = next(file.text for file in deployment.services["bus-0"].files if file.name == "enabled_plugins")
    assert deployment.topology.images == (("broker", "rabbitmq:3.13.7-management"),)
    assert files.node_names["bus-2"] == "hare@bus-2.bus.default.svc.cluster.local"
    assert read_first_broker(tmp_path)["cluster_partition_handling"].value == "autoheal"
    assert "rabbitmq_shovel" in plugins
    assert [verdict.outcome.name for verdict in deployment.orchestration.verdicts] == ["HELD", "HELD"]
    assert any("forces its broker to boot" in risk.text for risk in deployment.orchestration.risks)


def test_bitnamis_image_without_mounted_settings_is_refused(tmp_path):
    (tmp_path / "bus.yaml").write_text(BITNAMI_RESOURCES.replace("rabbitmq.conf", "custom.conf"))
    assert "kubectl exec --container=rabbitmq bus-2" in refuse(tmp_path).remedy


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
    assert " -- " not in from_files.steps[0].line, "kubectl create takes what follows for a command"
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
    advice = refuse(folder).advice[0]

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
