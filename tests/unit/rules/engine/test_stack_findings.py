"""What the plan states about the brokers' settings and definitions."""

import json
from types import SimpleNamespace

import pytest

from pytest_rmqha.agreement.harms import DECISIONS
from pytest_rmqha.formats.definitions.declared_queues import resolve_queues, resolve_routers
from pytest_rmqha.formats.definitions.definitions import Definitions
from pytest_rmqha.model.queues.plan import Target
from pytest_rmqha.model.queues.queue import LossyQueues
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.rules.engine.stack_findings import list_findings
from pytest_rmqha.scenarios.user_queues.queue_loss import QueueLoss
from tests.support.inputs.read_folders import read_stack

BROKERS = ("mq1", "mq2", "mq3")
SOUND_SETTINGS = [
    *(f"cluster_formation.classic_config.nodes.{name[-1]} = rabbit@{name}" for name in BROKERS),
    "cluster_formation.target_cluster_size_hint = 3",
    "cluster_partition_handling = pause_minority",
    "load_definitions = /etc/rabbitmq/definitions.json",
]
MIRRORED = {"ha-mode": "all", "ha-sync-mode": "automatic"}
UNMIRRORED = "unmirrored-queue defect G3"


def queue(name="orders", **arguments):
    spelled = {"x-" + key.replace("_", "-"): value for key, value in arguments.items()}
    return {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": spelled}


def quorum(name="orders", **arguments):
    return queue(name, queue_type="quorum", **arguments)


def forwarding(name, to, **arguments):
    return quorum(name, dead_letter_exchange="", dead_letter_routing_key=to, **arguments)


def policy(definition, name="ha", priority=0, pattern=".*", apply_to="all"):
    return {
        "vhost": "/",
        "name": name,
        "pattern": pattern,
        "priority": priority,
        "apply-to": apply_to,
        "definition": definition,
    }


def read_pair(folder, series="3.13", settings=(), script="", **sections):
    mounts = [f"./{name}:/etc/rabbitmq/{name}" for name in ("rabbitmq.conf", "definitions.json")]
    broker = {
        "image": f"rabbitmq:{series}-management",
        "volumes": mounts,
        "environment": {"RABBITMQ_ERLANG_COOKIE": "example-cookie"},
    }
    if script:
        (folder / "start.sh").write_text(f"#!/bin/sh\nrabbitmq-server &\n{script}\nwait\n")
        mounts.append("./start.sh:/start.sh")
        broker["command"] = "sh /start.sh"
    services = {name: {**broker, "hostname": name} for name in BROKERS}
    (folder / "compose.yaml").write_text(json.dumps({"services": services}, indent=2))
    (folder / "rabbitmq.conf").write_text("\n".join([*SOUND_SETTINGS, *settings, ""]))
    (folder / "definitions.json").write_text(json.dumps({"vhosts": [{"name": "/"}], **sections}, indent=2))
    stack = read_stack(folder)
    return stack.files, stack.settings.series


def list_stated(folder, lossy=(), **stack):
    findings = list_findings(*read_pair(folder, **stack), lossy=lossy)
    stated = [finding for finding in findings if finding.kind and finding.rule not in DECISIONS]
    return [finding for finding in stated if finding.rule.startswith(("rabbitmq.", "definitions."))]


def summarise(folder, **stack):
    findings = list_stated(folder, **stack)
    return [f"{finding.rule.partition('.')[2]} {finding.kind} {finding.promise}".strip() for finding in findings]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("stack", "expected"),
    [
        ({}, [UNMIRRORED]),
        ({"series": "4.3"}, ["classic-queue defect G3"]),
        ({"series": "4.3", "settings": ["default_queue_type = quorum"]}, []),
        ({"vhosts": [{"name": "/", "metadata": {"default_queue_type": "quorum"}}]}, []),
        ({"policies": [policy(MIRRORED)]}, []),
        ({"policies": [policy(MIRRORED, pattern="^other")]}, [UNMIRRORED]),
        ({"policies": [policy(MIRRORED, apply_to="exchanges")]}, [UNMIRRORED]),
        ({"policies": [policy(MIRRORED), policy({"queue-mode": "lazy"}, "lazy", priority=1)]}, [UNMIRRORED]),
        ({"policies": [policy(MIRRORED), policy({"queue-mode": "lazy"}, "lazy")]}, ["unmirrored-queue risk"]),
        (
            {"policies": [policy({**MIRRORED, "ha-mode": "exactly", "ha-params": 1})]},
            [UNMIRRORED, "single-copy defect G3"],
        ),
        ({"parameters": [{"component": "operator_policy", "vhost": "/", "name": "ha", "value": policy(MIRRORED)}]}, []),
        ({"script": """rabbitmqctl set_policy ha '^ha' '{"ha-mode":"all"}'"""}, ["unmirrored-queue risk"]),
        ({"policies": [policy({"ha-mode": "all"})]}, ["no-automatic-sync defect G4"]),
        ({"policies": [policy({"ha-mode": "all", "ha-sync-mode": "manual"})]}, ["manual-sync defect G4"]),
    ],
)
def test_replication_of_a_queue_without_a_type(stack, expected, tmp_path):
    assert summarise(tmp_path, queues=[queue()], **stack) == expected


@pytest.mark.parametrize(
    ("arguments", "ending"),
    [
        ({}, "does not replicate classic queues"),
        ({"max_priority": 5}, "; unsupported in a quorum queue: x-max-priority"),
        (
            {"overflow": "reject-publish-dlx"},
            "; unsupported in a quorum queue: reject-publish-dlx (use reject-publish)",
        ),
    ],
)
def test_classic_queue_is_told_only_its_own_unsupported_settings(arguments, ending, tmp_path):
    findings = list_stated(tmp_path, series="4.3", queues=[queue(**arguments)])

    [finding] = [finding for finding in findings if finding.rule == "definitions.classic-queue"]
    assert finding.text.endswith(ending)


def test_each_queue_is_a_finding_unless_it_is_lossy(tmp_path):
    [orders] = list_stated(tmp_path, queues=[queue("log"), queue("orders")], lossy=[LossyQueues("^log$", "cheap")])

    assert (orders.subject, orders.promise) == ("queue orders in vhost /", "G3")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("queues", "expected"),
    [
        ([quorum(quorum_initial_group_size=2)], ["small-quorum defect G3"]),
        ([quorum(message_ttl=3600)], ["drops-messages defect G12"]),
        ([quorum(message_ttl=3_600_000)], []),
        ([quorum(expires=5000)], ["drops-messages defect"]),
        ([quorum(max_length=10)], ["drops-messages defect"]),
        ([quorum(max_length=10, overflow="reject-publish")], []),
        ([quorum(message_ttl=5000, dead_letter_exchange="undeclared")], ["unbound-dead-letter-route risk"]),
        ([quorum(dead_letter_exchange="amq.default")], ["reserved-dead-letter-exchange defect"]),
        ([quorum(dead_letter_exchange="amq.dead")], ["reserved-dead-letter-exchange defect"]),
        ([quorum(dead_letter_exchange="amq.fanout")], ["unbound-dead-letter-route risk"]),
        ([quorum(message_ttl=[1], dead_letter_exchange={})], []),
        ([{**queue(message_ttl=5000), "durable": False, "auto_delete": True}], []),
        ([forwarding("work", "retry"), forwarding("retry", "work", message_ttl=5000)], []),
        (
            [forwarding("a", "b", message_ttl=5000), forwarding("b", "a", message_ttl=5000)],
            ["dead-letter-cycle defect"] * 2,
        ),
        ([forwarding("a", "a", message_ttl=5000)], ["dead-letter-cycle defect"]),
        ([forwarding("a", "a", message_ttl=3_600_000)], ["dead-letter-cycle risk"]),
    ],
)
def test_arguments_of_queues(queues, expected, tmp_path):
    assert summarise(tmp_path, queues=queues) == expected


def test_run_advises_breaking_a_cycle_instead_of_dead_lettering(tmp_path):
    entries = [forwarding("a", "b", message_ttl=5000), forwarding("b", "a", message_ttl=5000)]
    files, _ = read_pair(tmp_path, queues=entries)
    definitions = Definitions(tuple(files.definitions), default_queue_type=None)
    queues = [declared.queue for declared in resolve_queues(definitions)]
    target = Target(queues[0], Route("", "a"), resolve_routers(definitions)["/"])

    locations = QueueLoss(SimpleNamespace(configuration=files)).locate_limits([target], absence=60)

    assert [location.rule for location in locations] == ["definitions.dead-letter-cycle"] * 2
    assert locations[0].fix.startswith("Remove the TTL")


@pytest.mark.parametrize(
    ("exchange", "key", "expected"),
    [("amq.direct", "scan.*", ["wildcard-on-direct risk"]), ("amq.direct", "c#", []), ("amq.topic", "#", [])],
)
def test_wildcard_in_a_binding(exchange, key, expected, tmp_path):
    binding = {
        "vhost": "/",
        "source": exchange,
        "destination": "orders",
        "destination_type": "queue",
        "routing_key": key,
    }

    assert summarise(tmp_path, queues=[quorum()], bindings=[binding]) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (["default_user = app"], ["default-user-not-created risk"]),
        (["heartbeat = 600"], ["heartbeat-slow risk"]),
        (["heartbeat = 1"], ["heartbeat-misfit risk"]),
        (["net_ticktime = 120"], ["long-ticktime risk"]),
        (["heartbeat = 60", "net_ticktime = 60", "disk_free_limit.absolute = 8GB"], []),
        (["disk_free_limit.absolute = 900GB"], ["high-disk-limit risk"]),
        (["vm_memory_high_watermark.absolute = 2048"], ["low-memory-watermark defect"]),
        (["quorum_queue.initial_cluster_size = 1"], ["small-quorum defect"]),
        (["mnesia_table_loading_retry_limit = 2"], ["short-table-wait risk"]),
        (["mnesia_table_loading_retry_timeout = 1000"], ["short-table-wait risk"]),
        (["mnesia_table_loading_retry_timeout = 30"], ["short-table-wait defect"]),
    ],
)
def test_settings_of_brokers(settings, expected, tmp_path):
    assert summarise(tmp_path, settings=settings, queues=[quorum()]) == expected


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("rabbitmqctl reset", ["reset-at-start defect"]),
        ('if [ -n "$JOIN" ]; then rabbitmqctl reset; fi', ["reset-at-start risk"]),
        ("if [ ! -f /var/lib/rabbitmq/joined ]; then rabbitmqctl reset; fi", []),
    ],
)
def test_reset_in_a_start_script(script, expected, tmp_path):
    assert summarise(tmp_path, script=script) == expected


@pytest.mark.parametrize(("password", "is_open"), [("guest", True), ("example-only", False)])
def test_remote_guest_is_a_defect_only_with_the_default_password(password, is_open, tmp_path):
    users = [{"name": "guest", "password": password, "tags": ""}]

    stated = summarise(tmp_path, settings=["loopback_users = none"], users=users)

    assert ("remote-guest defect G9" in stated) == is_open


@pytest.mark.parametrize(
    ("declare", "stack"),
    [
        (quorum, {"settings": ["cluster_formation.target_cluster_size_hint = 1"]}),
        (queue, {"policies": [policy({**MIRRORED, "ha-mode": "exactly", "ha-params": 1})]}),
        (queue, {"policies": [policy(MIRRORED)], "series": "4.1"}),
    ],
)
def test_each_unreplicated_queue_is_a_defect_at_its_own_line(tmp_path, declare, stack):
    findings = list_stated(tmp_path, queues=[declare("old"), declare("new")], **stack)

    lines = {finding.subject: finding.line for finding in findings if finding.kind == "defect"}
    assert lines["queue old in vhost /"] < lines["queue new in vhost /"]


@pytest.mark.parametrize("entry", [queue(), queue() | {"durable": False}, quorum(message_ttl=5)])
def test_queue_without_a_name_is_called_unnamed(entry, tmp_path):
    nameless = {key: value for key, value in entry.items() if key != "name"}

    [finding] = list_stated(tmp_path, queues=[nameless])

    assert finding.subject == "queue (unnamed) in vhost /"
    assert "queue (unnamed)" in finding.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("queues", "expected"),
    [
        ([quorum()], ["reserved-dead-letter-exchange defect"]),
        ([], ["reserved-dead-letter-exchange risk"]),
        ([forwarding("orders", "orders")], ["reserved-dead-letter-exchange risk"]),
    ],
    ids=["declared queue", "no queue", "overridden"],
)
def test_reserved_exchange_of_a_policy_is_a_defect_once_a_queue_uses_it(queues, expected, tmp_path):
    policies = [policy({"dead-letter-exchange": "amq.default"})]

    stated = summarise(tmp_path, queues=queues, policies=policies)

    assert [each for each in stated if "dead-letter" in each] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("users", "backend", "expected"),
    [(["app", "guest"], "internal", ["local-user risk"]), (["app", "other"], "internal", []), (["app"], "ldap", [])],
)
def test_local_user_is_stated_only_if_clients_have_no_other(users, backend, expected, tmp_path):
    settings = ["loopback_users.app = true", "auth_backends.1 = internal", f"auth_backends.2 = {backend}"]
    permissions = [{"user": user, "vhost": "/", "configure": "", "write": "", "read": ""} for user in users]

    stated = summarise(tmp_path, settings=settings, permissions=permissions)

    assert [each for each in stated if "local-user" in each] == expected
