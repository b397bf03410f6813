"""The plan agrees with what RabbitMQ, keepalived and Compose do with these files."""

import json

import pytest

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.copy.keepalived_changes import list_keepalived_changes
from pytest_rmqha.formats.line_changes import apply_changes
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.deployment_examples import compose_project
from pytest_rmqha.rules.engine.examples import LOAD_DEFINITIONS, block
from pytest_rmqha.rules.engine.stack_check import list_searched_members
from pytest_rmqha.rules.engine.stack_context import StackContext
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.rules.engine.suspects import find_suspects
from pytest_rmqha.rules.rabbitmq.empty_disk import explain_no_rejoin
from tests.support.inputs.balancer_copies import get_east, load_servers
from tests.support.inputs.balancer_pair import EAST, WEST, list_balancer_findings, write_pair

PEERS = "".join(f"cluster_formation.classic_config.nodes.{n} = rabbit@rmq{n}\n" for n in (1, 2, 3))
SETTINGS = "volumes: [./etc:/etc/rabbitmq]"
MIRRORING = {"vhost": "/", "name": "ha", "pattern": ".*", "definition": {"ha-mode": "all"}}
AT_LEAST_ONCE = {"x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish"}
FIRST_KEY = "example-only-key-for-balancer-number-1"
SECOND_KEY = "example-only-key-for-balancer-number-2"


def load(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return Configuration.of_deployment(load_deployment(folder))


def summarise(folder, files, *names, series=Series("3.13")):
    """Return the kind and the rule of each finding whose rule has one of these words in its id."""
    findings = list_findings(load(folder, files), series)
    return {f"{each.kind} {each.rule}" for each in findings if each.kind and any(name in each.rule for name in names)}


def with_settings(*lines):
    return compose_project(SETTINGS) | {"etc/rabbitmq.conf": PEERS + "\n".join(lines) + "\n"}


def with_definitions(*settings, **sections):
    text = json.dumps({"vhosts": [{"name": "/"}], **sections}, indent=1)
    return with_settings(LOAD_DEFINITIONS, *settings) | {"etc/definitions.json": text}


def build_queue(name, arguments, **fields):
    return {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": arguments, **fields}


@pytest.mark.parametrize("series", ["4.0", "4.2", "4.4"])
def test_mirroring_policy_stops_the_boot_of_every_4_x(tmp_path, series):
    findings = list_findings(load(tmp_path, with_definitions(policies=[MIRRORING])), Series(series))

    [finding] = [each for each in findings if each.rule == "definitions.mirroring-removed"]
    assert finding.kind == "defect"
    assert finding.harm is Severity.NO_START
    assert f"RabbitMQ {series} does not boot" in finding.text


def test_mirroring_in_an_operator_policy_stops_the_boot_too(tmp_path):
    policy = {"vhost": "/", "component": "operator_policy", "name": "ha", "value": MIRRORING}

    findings = list_findings(load(tmp_path, with_definitions(parameters=[policy])), Series("4.2"))

    [finding] = [each for each in findings if each.rule == "definitions.mirroring-removed"]
    assert (finding.kind, finding.harm) == ("defect", Severity.NO_START)


@pytest.mark.parametrize(
    ("lines", "is_defect"),
    [
        (["definitions.skip_if_unchanged = true"], True),
        (["definitions.local.path = /etc/rabbitmq/definitions.json"], True),
        (["definitions.skip_if_unchanged = true", "definitions.import_backend = local_filesystem"], False),
        ([LOAD_DEFINITIONS], False),
    ],
)
def test_settings_of_an_import_need_its_backend(tmp_path, lines, is_defect):
    files = with_settings(*lines) | {"etc/definitions.json": "{}"}

    assert summarise(tmp_path, files, "import-backend") == (
        {"defect rabbitmq.no-import-backend"} if is_defect else set()
    )


@pytest.mark.parametrize(("release", "is_risk"), [("", True), ("4.0.7", True), ("4.0.8", False)])
def test_blank_broker_rejoins_from_4_0_8(tmp_path, release, is_risk):
    members = list(load(tmp_path, with_settings()).members.values())

    assert bool(explain_no_rejoin(StackContext(members, series=Series("4.0", release=release)))) == is_risk


@pytest.mark.parametrize(
    ("of_retry", "rule"),
    [
        (AT_LEAST_ONCE, "definitions.held-dead-letter-cycle"),
        ({"x-dead-letter-strategy": "at-least-once"}, "definitions.dead-letter-cycle"),
    ],
)
def test_last_queue_of_a_cycle_decides_whether_messages_are_lost(tmp_path, of_retry, rule):
    expiring = {"x-queue-type": "quorum", "x-message-ttl": 2000, "x-dead-letter-exchange": ""}
    work = build_queue("work", {**expiring, "x-dead-letter-routing-key": "retry"})
    retry = build_queue("retry", {**expiring, "x-dead-letter-routing-key": "work", **of_retry})

    findings = list_findings(load(tmp_path, with_definitions(queues=[work, retry])), Series("4.2"))

    assert {each.rule for each in findings if "cycle" in each.rule and each.subject.startswith("queue work")} == {rule}


@pytest.mark.parametrize("series", ["3.12", "4.2"])
@pytest.mark.parametrize(
    ("arguments", "settings", "expected"),
    [
        ({}, [], {"defect definitions.ignored-type"}),
        ({"x-queue-type": "quorum"}, [], set()),
        ({}, ["default_queue_type = quorum"], set()),
    ],
)
def test_type_outside_the_arguments_is_the_only_cause(tmp_path, series, arguments, settings, expected):
    files = with_definitions(*settings, queues=[build_queue("orders", arguments, type="quorum")])

    assert summarise(tmp_path, files, "type", "unmirrored", "classic-queue", series=Series(series)) == expected


@pytest.mark.parametrize("definition", [{"ha-mode": "all"}, {"max-length": 9}])
def test_mirroring_policy_in_one_file_is_not_missed_in_another(tmp_path, definition):
    policy = {"vhost": "/", "name": "ha", "pattern": "^ha", "definition": definition}
    files = with_definitions(policies=[policy])
    files |= {"topology.json": json.dumps({"queues": [build_queue("ha.orders", {})]})}
    files |= {"rmqha.yaml": "definitions: topology.json\n"}
    members = list_searched_members(load(tmp_path, files))

    suspects = find_suspects([Symptom.POLICY], members, Series("3.13"))

    is_missed = any(suspect.text == "ha-mode is not set" for suspect in suspects)
    assert is_missed == ("ha-mode" not in definition)


@pytest.mark.parametrize(
    ("component", "mode", "kinds"),
    [
        ("shovel", "on-publish", ["defect"]),
        ("shovel", "no-ack", ["defect"]),
        ("shovel", "on-confirm", []),
        ("federation-upstream", "no-ack", ["risk"]),
    ],
)
def test_acknowledgement_before_the_confirm_can_lose_messages(tmp_path, component, mode, kinds):
    value = {"src-uri": "amqp://", "src-queue": "in", "dest-uri": "amqp://", "dest-queue": "out", "ack-mode": mode}
    files = with_definitions(parameters=[{"vhost": "/", "component": component, "name": "move", "value": value}])

    assert summarise(tmp_path, files, "early") == {f"{kind} definitions.acknowledges-early" for kind in kinds}


@pytest.mark.parametrize(("line", "count"), [("{ack_mode, no_ack}", 1), ("%% {ack_mode, no_ack}", 0)])
def test_static_shovel_is_read_too(tmp_path, line, count):
    terms = f"[{{rabbitmq_shovel, [{{shovels, [{{move, [\n{line}\n]}}]}}]}}].\n"

    assert len(summarise(tmp_path, with_settings() | {"etc/advanced.config": terms}, "early")) == count


@pytest.mark.parametrize("is_in_file", [False, True])
@pytest.mark.parametrize(
    ("command", "kinds"),
    [
        ("rabbitmqctl force_boot", {"defect"}),
        ("if [ -f /data/schema.DAT ]; then touch /data/force_load; fi", {"defect"}),
        ("if [ -f /data/recover ]; then rabbitmqctl force_boot; fi", {"risk"}),
        ("if [ -f /data/schema.DAT ]; then true; else rabbitmqctl force_boot; fi", {"risk"}),
        ("rm -f /data/force_load", set()),
        ("echo try rabbitmqctl force_boot", set()),
    ],
)
def test_forced_boot_is_found_in_a_command_and_in_its_script(tmp_path, command, kinds, is_in_file):
    script = f"#!/bin/sh\n{command}\nexec rabbitmq-server\n"
    files = compose_project(f"command: [sh, -c, {json.dumps(script)}]")
    if is_in_file:
        files = compose_project("command: /start.sh", "volumes: [./start.sh:/start.sh]") | {"start.sh": script}

    assert {summary.split()[0] for summary in summarise(tmp_path, files, "force")} == kinds
    assert summarise(tmp_path, files, "force", series=Series("4.3")) == set()


def test_hook_before_the_start_is_named_as_left_out(tmp_path):
    deployment = load(tmp_path, compose_project("pre_start: [{command: prepare}]")).deployment

    assert any("the copy runs without pre_start" in difference.text for difference in deployment.differences)


def sign(file, *lines):
    return (file, "nopreempt", "nopreempt\n" + block("auth_hmac", *lines))


@pytest.mark.parametrize(
    ("of_west", "is_defect"),
    [
        ([f"key 1 {FIRST_KEY}", "active_key 1"], False),
        ([f"key 1 hex:{FIRST_KEY.encode().hex().upper()}", "active_key 1"], False),
        (["key 1 file:/etc/keepalived/vrrp.key", "active_key 1"], False),
        ([f"key 1 {FIRST_KEY}", f"key 2 {SECOND_KEY}", "active_key 1"], False),
        ([f"key 1 {SECOND_KEY}", "active_key 1"], True),
        ([f"key 1 {FIRST_KEY}", f"key 2 {SECOND_KEY}", "active_key 2"], True),
        ([f"key 1 {FIRST_KEY}", "active_key 1", "mode receive-only"], True),
        ([f"key 1 {FIRST_KEY}"], True),
    ],
)
def test_signing_keys_are_compared(tmp_path, of_west, is_defect):
    changes = [sign(EAST, f"key 1 {FIRST_KEY}", "active_key 1"), sign(WEST, *of_west)]

    findings = list_balancer_findings(write_pair(tmp_path, changes))

    assert {(each.kind, each.rule) for each in findings} == (
        {("defect", "keepalived.hmac-mismatch")} if is_defect else set()
    )


def test_copy_lacks_only_the_block_that_its_keepalived_does_not_know(tmp_path):
    (tmp_path / "plain").mkdir()
    (tmp_path / "signed").mkdir()
    _, plain_files = get_east(load_servers(tmp_path / "plain"))
    balancer, files = get_east(load_servers(tmp_path / "signed", sign(EAST, f"key 1 {FIRST_KEY}", "active_key 1")))

    changes = [change for change in list_keepalived_changes(balancer, files, series="2.6") if not change.replacement]

    assert [file.text for file in apply_changes(files, changes)] == [file.text for file in plain_files]
    assert sum("NOT TESTED" in change.reason for change in changes) == 1


@pytest.mark.parametrize("line", [f"    key 1 {FIRST_KEY}", f'auth_hmac {{ key 2 "{FIRST_KEY}" }}'])
def test_signing_key_is_masked(line):
    assert FIRST_KEY not in clean(line)
