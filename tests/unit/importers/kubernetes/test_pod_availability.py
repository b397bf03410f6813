"""The volumes, the start order and the placement of the pods are judged from the resources."""

from dataclasses import replace

import pytest

from pytest_rmqha.model.findings.verdict import Outcome
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.deployment.single_points import check_redundancy
from tests.support.inputs.kubernetes_folders import copy_resources, load, quote

ORDERED = ("  podManagementPolicy: Parallel\n", "")
PROBE = "tcpSocket: {port: 5672}"
CLAIM = ("    - metadata:\n        name: data\n", "    - metadata:\n        name: unused\n")
NODE_NAME = "$(POD_NAME).orders-nodes.$(POD_NAMESPACE).svc.cluster.local"


def inspect(tmp_path, example, *replacements):
    folder = copy_resources(tmp_path, example, *replacements)
    orchestration = load(folder).deployment.orchestration
    failures = [verdict for verdict in orchestration.verdicts if verdict.outcome is not Outcome.HELD]
    return [(verdict.outcome, quote(folder, verdict.locations[0])) for verdict in failures], orchestration.risks


def add_volume(text):
    return "      volumes:\n", f"      volumes:\n        - {text}\n"


@pytest.mark.parametrize("example", ["operator", "statefulset"])
def test_sound_resources_have_no_finding(tmp_path, example):
    assert inspect(tmp_path, example) == ([], ())


def test_two_replicas_fail_at_their_line(tmp_path):
    folder = copy_resources(tmp_path, "operator", ("replicas: 3", "replicas: 2"))
    verdict = check_redundancy(load(folder), Series("4.3"))
    assert (verdict.outcome, quote(folder, verdict.locations[0])) == (Outcome.BROKEN, "replicas: 2")


@pytest.mark.parametrize(
    ("example", "replacements", "line"),
    [
        ("operator", [("20Gi", '"0"')], 'storage: "0"'),
        ("operator", [("20Gi", "0Gi")], "storage: 0Gi"),
        ("statefulset", [CLAIM, add_volume("{name: data, emptyDir: {}}")], "- {name: data, emptyDir: {}}"),
        ("statefulset", [CLAIM, add_volume("{name: data}")], "- {name: data}"),
        ("statefulset", [("mountPath: /var/lib/rabbitmq}", "mountPath: /data}")], "volumeMounts:"),
        ("statefulset", [("kind: StatefulSet", "kind: Deployment")], "kind: Deployment"),
        (
            "statefulset",
            [(NODE_NAME, "$(POD_NAME)"), ("fieldPath: metadata.name}", "fieldPath: status.podIP}")],
            "- name: RABBITMQ_NODENAME",
        ),
    ],
)
def test_data_that_ends_with_its_pod_fails(tmp_path, example, replacements, line):
    failures, _ = inspect(tmp_path, example, *replacements)
    assert failures == [(Outcome.BROKEN, line)]


@pytest.mark.parametrize(
    ("probe", "outcome"),
    [
        (PROBE, Outcome.BROKEN),
        ("httpGet: {port: 15672, path: /}", Outcome.BROKEN),
        ("exec: {command: [rabbitmq-diagnostics, check_running]}", Outcome.BROKEN),
        ("exec: {command: [sh, -c, 'rabbitmq-diagnostics -q ping && rabbitmqctl await_startup']}", Outcome.BROKEN),
        ("exec: {command: [/scripts/ready]}", Outcome.UNDECIDED),
        ("exec: {command: [rabbitmq-diagnostics, -q, ping, --timeout, '10']}", None),
        ("tcpSocket: {port: 25672}", None),
    ],
)
def test_ordered_start_fails_with_a_probe_that_needs_a_running_broker(tmp_path, probe, outcome):
    failures, _ = inspect(tmp_path, "statefulset", ORDERED, (PROBE, probe))
    assert failures == ([(outcome, "readinessProbe:")] if outcome else [])


@pytest.mark.parametrize(
    ("example", "replacements", "risk"),
    [
        ("operator", [("podAntiAffinity", "podAffinity")], "nothing spreads the pods"),
        ("operator", [("app.kubernetes.io/name: orders", "app: postgres")], "nothing spreads the pods"),
        ("statefulset", [CLAIM, add_volume("{name: data, persistentVolumeClaim: {claimName: a}}")], "share one claim"),
        ("statefulset", [("topologySpreadConstraints", "tolerations")], "nothing spreads the pods"),
        ("statefulset", [CLAIM, add_volume("{name: data, hostPath: {path: /srv}}")], "hostPath"),
    ],
)
def test_known_risk_is_no_failure(tmp_path, example, replacements, risk):
    failures, [note] = inspect(tmp_path, example, *replacements)
    assert failures == []
    assert risk in note.text


def test_command_that_deletes_the_data_is_undecided(tmp_path):
    container = "        - {name: wipe, command: [sh, -c, 'rm -rf /data/mnesia']}"
    failures, _ = inspect(tmp_path, "statefulset", ("      initContainers:", f"      initContainers:\n{container}"))
    assert failures == [(Outcome.UNDECIDED, container.strip())]


def test_hook_that_waits_for_the_broker_is_undecided_in_an_ordered_start(tmp_path):
    hook = "lifecycle: {postStart: {exec: {command: [rabbitmqctl, await_startup]}}}"
    failures, _ = inspect(tmp_path, "statefulset", ORDERED, (f"readinessProbe:\n            {PROBE}", hook))
    assert failures == [(Outcome.UNDECIDED, hook)]


@pytest.mark.parametrize(("script", "fails"), [("rabbitmqctl force_boot", False), ("# rabbitmqctl force_boot", True)])
def test_forced_boot_is_a_risk_instead_of_a_deadlock(tmp_path, script, fails):
    container = f"      initContainers:\n        - {{name: force, command: [sh, -c, '{script}']}}"
    failures, risks = inspect(tmp_path, "statefulset", ORDERED, ("      initContainers:", container))
    assert (bool(failures), bool(risks)) == (fails, not fails)


def test_two_replicas_are_undecided_if_a_hook_may_mirror_their_queues(tmp_path):
    hook = "          lifecycle: {postStart: {exec: {command: [rabbitmqctl, set_policy]}}}\n          env:\n"
    changes = [("replicas: 3", "replicas: 2"), ("pause_minority", "autoheal"), ("          env:\n", hook)]
    files = load(copy_resources(tmp_path, "statefulset", *changes))
    assert check_redundancy(files, replace(Series("3.13"), may_mirror=False)).outcome is Outcome.UNDECIDED


@pytest.mark.parametrize(
    "source", ["persistentVolumeClaim: {claimName: a}", "hostPath: {path: /srv}", "configMap: {name: absent}"]
)
def test_claim_template_takes_the_place_of_a_volume_with_its_name(tmp_path, source):
    assert inspect(tmp_path, "statefulset", add_volume(f"{{name: data, {source}}}")) == ([], ())


@pytest.mark.parametrize(
    ("example", "resources", "watermark", "is_risk"),
    [
        ("operator", "{limits: {memory: 1Gi}}", "3GB", True),
        ("operator", "null", "2GiB", True),  # the operator's default limit
        ("operator", "{}", "3GB", False),
        ("statefulset", "{limits: {memory: 1Gi}}", "1024MiB", True),
        ("statefulset", "{limits: {memory: 1Gi}}", "1Gi", True),
        ("statefulset", "{limits: {memory: 1Gi}}", "600MB", False),
        ("statefulset", "{limits: {memory: $MEMORY}}", "3GB", False),
        ("statefulset", "null", "3GB", False),
    ],
)
def test_watermark_that_reaches_the_memory_limit_is_a_risk(tmp_path, example, resources, watermark, is_risk):
    setting = f"vm_memory_high_watermark.absolute = {watermark}"
    if example == "operator":
        changes = [("heartbeat = 20", setting), ("  replicas:", f"  resources: {resources}\n  replicas:")]
    else:
        changes = [("heartbeat = 20", setting), (PROBE, f"{PROBE}\n          resources: {resources}")]

    failures, risks = inspect(tmp_path, example, *changes)

    assert failures == []
    assert ["watermark" in risk.text for risk in risks] == ([True] if is_risk else [])


@pytest.mark.parametrize(
    ("published", "probe", "outcome"),
    [
        ("false", PROBE, Outcome.BROKEN),
        ("null", "exec: {command: [rabbitmq-diagnostics, check_running]}", Outcome.BROKEN),
        ("false", "exec: {command: [/scripts/ready]}", Outcome.UNDECIDED),
        ("false", "exec: {command: [rabbitmq-diagnostics, -q, ping]}", None),
        ("true", PROBE, None),
    ],
)
def test_service_must_name_pods_that_wait_for_their_peers(tmp_path, published, probe, outcome):
    folder = copy_resources(tmp_path, "statefulset", (PROBE, probe))
    spec = f"spec:\n  clusterIP: None\n  publishNotReadyAddresses: {published}\n"
    (folder / "service.yaml").write_text(f"apiVersion: v1\nkind: Service\nmetadata: {{name: orders-nodes}}\n{spec}")

    failures = [verdict for verdict in load(folder).deployment.orchestration.verdicts if verdict.locations]

    places = [(verdict.outcome, quote(folder, verdict.locations[0])) for verdict in failures]
    assert places == ([(outcome, "clusterIP: None")] if outcome else [])
