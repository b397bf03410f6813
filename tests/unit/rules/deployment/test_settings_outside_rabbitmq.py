"""The rules for variables, volumes and kernel settings name the line, and claim only what the files prove."""

from pathlib import Path

import pytest

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.deployment_examples import compose_project, stateful_set
from pytest_rmqha.rules.engine.stack_context import TopologyFacts
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import find_suspects
from tests.support.inputs.server_folders import (
    BALANCER_PAIR,
    DISCOVERY,
    NET,
    make_haproxy,
    make_keepalived,
    write_and_load,
)

VARIABLE = "RABBITMQ_CLUSTER_PARTITION_HANDLING"
ENVIRONMENT = f"environment: {{{VARIABLE}: pause_minority}}"
WITH_SETTINGS = compose_project(ENVIRONMENT, "volumes: [./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf]")
BINDS_VIP = BALANCER_PAIR | {"haproxy.cfg": make_haproxy(bind=f"{NET}.99:5672")}
OFF = {"sysctl.d/90-haproxy.conf": "# for the VIP\nnet.ipv4.ip_nonlocal_bind = 0\n"}
STARTS_AS_HOLDER = make_keepalived(more='notify_master "/bin/systemctl start haproxy"')


def find(folder, files, name):
    """Return the kind of each finding, and the line that it names."""
    configuration = Configuration.of_deployment(write_and_load(folder, files))
    findings = [finding for finding in list_findings(configuration, Series("3.13")) if finding.rule.endswith(name)]
    return {
        (finding.kind, Path(finding.file).read_text().splitlines()[finding.line - 1].strip()) for finding in findings
    }


@pytest.mark.parametrize(
    ("files", "line"),
    [
        (compose_project(ENVIRONMENT), ENVIRONMENT),
        (stateful_set("args: [rabbitmq-server]", f"env: [{{name: {VARIABLE}, value: autoheal}}]"), "env: "),
        ({"rabbitmq.conf": DISCOVERY, "rabbitmq-env.conf": "# tuned\nNET_TICKTIME=10\n"}, "NET_TICKTIME=10"),
    ],
    ids=["compose", "kubernetes", "servers"],
)
def test_variable_that_nothing_reads_is_named_at_its_line(tmp_path, files, line):
    [(kind, text)] = find(tmp_path, files, "unread-variable")

    assert kind == "risk"
    assert text.startswith(line)


@pytest.mark.parametrize(
    "files",
    [
        WITH_SETTINGS | {"rabbitmq.conf": f"cluster_partition_handling = $({VARIABLE})\n"},
        WITH_SETTINGS | {"rabbitmq.conf": "cluster_partition_handling = pause_minority\n"},
        compose_project(ENVIRONMENT, f"command: [sh, -c, 'configure $${VARIABLE}; exec rabbitmq-server']"),
        {"compose.yaml": compose_project(ENVIRONMENT)["compose.yaml"].replace("image: ", "image: acme/")},
        compose_project("environment: {RABBITMQ_DEFAULT_VHOST: orders}"),
    ],
    ids=["interpolated", "also set", "script", "private image", "real variable"],
)
def test_variable_that_may_be_read_is_not_reported(tmp_path, files):
    assert find(tmp_path, files, "unread-variable") == set()


def operated(storage, setting):
    header = "apiVersion: rabbitmq.com/v1beta1\nkind: RabbitmqCluster\nmetadata: {name: rmq}\nspec:\n  replicas: 3\n"
    spec = f"  persistence:\n    storage: {storage}\n  rabbitmq:\n    additionalConfig: |\n      {setting}\n"
    return {"rabbitmq.yaml": header + spec}


@pytest.mark.parametrize(
    ("storage", "setting", "line"),
    [
        ("8Gi", "disk_free_limit.absolute = 8GiB", "disk_free_limit.absolute = 8GiB"),
        ("8Gi", "disk_free_limit.absolute = 4GB", ""),
        ("1Gi", "heartbeat = 20", "storage: 1Gi"),  # the operator sets 2GB
    ],
)
def test_disk_limit_that_fills_the_volume_is_a_risk(tmp_path, storage, setting, line):
    assert find(tmp_path, operated(storage, setting), "fills-volume") == ({("risk", line)} if line else set())


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (OFF, {("defect", "net.ipv4.ip_nonlocal_bind = 0")}),
        ({"sysctl.conf": "vm.swappiness = 1\n"}, {("risk", f"bind {NET}.99:5672")}),
        (OFF | {"sysctl.d/99-later.conf": "net.ipv4.ip_nonlocal_bind = 1\n"}, set()),
        (OFF | {"haproxy.cfg": make_haproxy()}, set()),
        (OFF | {"haproxy.cfg": make_haproxy(bind=f"{NET}.99:5672 transparent")}, set()),
        (OFF | {"lb1/keepalived.conf": STARTS_AS_HOLDER, "lb2/keepalived.conf": STARTS_AS_HOLDER}, set()),
        ({}, set()),
    ],
    ids=["off", "not set", "overridden", "wildcard", "transparent", "started by keepalived", "no file"],
)
def test_standby_needs_nonlocal_bind_to_bind_the_vip(tmp_path, files, expected):
    assert find(tmp_path, BINDS_VIP | files, "standby-cannot-bind") == expected


def test_haproxy_that_has_not_started_is_explained_by_the_sysctl(tmp_path):
    files = Configuration.of_deployment(write_and_load(tmp_path, BINDS_VIP | OFF))
    facts = TopologyFacts.of_topology(files.topology, files)

    first, second, *_ = find_suspects([Symptom.HAPROXY], [files.members["lb2"]], Series("3.13"), facts=facts)

    assert first.position == "sysctl.d/90-haproxy.conf:2"
    assert (second.text, second.fix) == (f"bind {NET}.99:5672", first.fix)
