"""The settings that a declared queue runs with. ``tests/contract/test_broker_model.py`` asks real brokers."""

import json
from pathlib import Path

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.queues.routing import Route
from pytest_rmqha.model.releases.series import Series
from pytest_rmqha.rules.engine.stack_context import StackContext
from tests.unit.rules.engine.test_stack_findings import list_stated, policy, queue, quorum

DEAD_LETTERS = {"dead-letter-exchange": "dead"}
DEFAULT = "default_policies.operator.all"


def build_file(name, text):
    return ConfigFile(name, Path(name), f"/etc/rabbitmq/{name}", text.encode(), 0o644)


def read_stack(release, *brokers, name="rabbitmq.conf", **sections):
    topology = build_file("topology.json", json.dumps(sections))
    return StackContext([[build_file(name, text), topology] for text in brokers or [""]], Series(release))


def operator_policy(definition, name="limits"):
    return {"vhost": "/", "component": "operator_policy", "name": name, "value": policy(definition, name)}


@pytest.mark.parametrize(
    ("release", "queue_type", "key", "is_voided"),
    [
        ("4.2", "quorum", "max-age", True),
        ("4.2", "quorum", "message-ttl", False),
        ("3.9", "quorum", "message-ttl", True),
        ("3.9", "classic", "delivery-limit", False),
        ("3.10", "classic", "delivery-limit", True),
        ("3.12.6", "classic", "max-in-memory-length", False),
        ("3.12", "classic", "max-in-memory-length", True),
        ("3.13", "classic", "queue-leader-locator", True),
        ("4.0", "classic", "queue-leader-locator", False),
    ],
)
def test_key_that_the_type_lacks_voids_the_whole_policy(release, queue_type, key, is_voided):
    policies = [policy({**DEAD_LETTERS, key: 5}, "first", priority=1), policy({"max-length": 9}, "second")]

    (declared,) = read_stack(release, queues=[queue(queue_type=queue_type)], policies=policies).queues

    assert declared.queue.policy == ("second" if is_voided else "first")
    assert declared.is_settled


def test_voided_policy_may_still_apply_on_an_old_release():
    (declared,) = read_stack("3.8", queues=[quorum()], policies=[policy({**DEAD_LETTERS, "ha-mode": "all"})]).queues

    assert {possible.setting("dead-letter-exchange") for possible in declared.possible_queues} == {None, "dead"}
    assert not declared.is_settled


@pytest.mark.parametrize(
    ("release", "queue_type", "key", "argument", "policy_value", "expected"),
    [
        ("4.2", "quorum", "overflow", "reject-publish", "drop-head", "drop-head"),
        ("4.2", "classic", "overflow", "reject-publish", "drop-head", "reject-publish"),
        ("4.2", "quorum", "dead-letter-exchange", "a", "b", "a"),
        ("4.2", "quorum", "delivery-limit", -1, 3, 3),
        ("3.13", "quorum", "expires", 1, 2, 2),
        ("4.0", "quorum", "expires", 1, 2, 1),
        ("4.2", "stream", "max-length-bytes", 1, 2, 2),
    ],
)
def test_argument_against_policy(release, queue_type, key, argument, policy_value, expected):
    queues = [queue(queue_type=queue_type, **{key: argument})]

    (declared,) = read_stack(release, queues=queues, policies=[policy({key: policy_value})]).queues

    assert declared.queue.setting(key) == expected


@pytest.mark.parametrize(
    ("lines", "parameters", "expected"),
    [
        (["message_ttl = 1m30s"], [], {"message-ttl": 90_000}),
        (["max_length = 5", "vhost_pattern = ^shop"], [], {}),
        (["max_length = 5", "queue_pattern = ^mail"], [], {}),
        (["max_length = 5", "apply_to = quorum_queues"], [], {}),
        (["max_length = 5"], [operator_policy({"expires": 9}, "all")], {"expires": 9}),
        (["classic_queues.ha_mode = all"], [], {"ha-mode": "all"}),
    ],
)
def test_default_policy_is_an_operator_policy_of_the_matching_vhosts(lines, parameters, expected):
    settings = "\n".join(f"{DEFAULT}.{line}" for line in lines)

    (declared,) = read_stack("3.13", settings, queues=[queue()], parameters=parameters).queues

    assert declared.queue.effective_policy == expected


def test_default_policy_is_read_from_erlang_terms():
    terms = '[{rabbit, [{default_policies, [{operator, [{<<"all">>, [{<<"message_ttl">>, 5000}]}]}]}]}].'

    (declared,) = read_stack("4.2", terms, name="advanced.config", queues=[queue()]).queues

    assert declared.queue.limit("message-ttl") == 5000


def test_default_policy_that_one_broker_lacks_is_not_certain():
    (declared,) = read_stack("4.2", f"{DEFAULT}.max_length = 5", "", queues=[queue()]).queues

    assert not declared.is_settled


@pytest.mark.parametrize(("release", "expected"), [("3.10", "classic"), ("3.11", "quorum")])
def test_import_uses_the_default_type_of_a_vhost(release, expected):
    vhosts = [{"name": "/", "metadata": {"default_queue_type": "quorum"}}]

    (declared,) = read_stack(release, vhosts=vhosts, queues=[queue()]).queues

    assert declared.queue.type == expected


@pytest.mark.parametrize(("release", "expected"), [("3.13.3", "quorum"), ("3.13", "classic"), ("4.0", "quorum")])
def test_import_uses_the_default_type_of_the_brokers(release, expected):
    (declared,) = read_stack(release, "default_queue_type = quorum", queues=[queue()]).queues

    assert declared.queue.type == expected


@pytest.mark.parametrize(
    ("required", "sent", "is_routed"), [(1, 1, True), (1, True, False), (["x"], "x", False), (2.5, "x", False)]
)
def test_header_must_have_the_value_of_the_binding(required, sent, is_routed):
    ends = {"source": "amq.headers", "destination": "orders", "destination_type": "queue"}
    binding = {"vhost": "/", **ends, "routing_key": "", "arguments": {"kind": required}}
    router = read_stack("4.2", queues=[queue()], bindings=[binding]).routers["/"]

    assert bool(router.reach(Route("amq.headers", "", (("kind", sent),))).queues) == is_routed


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lines", "definition", "rules"),
    [
        (["classic_queues.ha_mode = all", "classic_queues.ha_sync_mode = automatic"], {}, []),
        (["classic_queues.ha_mode = all"], {}, ["no-automatic-sync"]),
        (["classic_queues.ha_mode = all"], {"ha-mode": "exactly", "ha-params": 1, "ha-sync-mode": "automatic"}, []),
        (["classic_queues.ha_mode = all", "classic_queues.ha_sync_mode = automatic"], {"ha-mode": "all"}, []),
        (["message_ttl = 5s"], {"ha-mode": "all", "ha-sync-mode": "automatic"}, ["drops-messages"]),
    ],
)
def test_plan_judges_a_default_policy_at_its_line(tmp_path, lines, definition, rules):
    settings = [f"{DEFAULT}.{line}" for line in lines]
    policies = [policy(definition)] if definition else []

    findings = list_stated(tmp_path, settings=settings, queues=[queue()], policies=policies)

    assert [(finding.rule, Path(finding.file).name) for finding in findings] == [
        (f"definitions.{rule}", "rabbitmq.conf") for rule in rules
    ]
