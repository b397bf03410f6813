"""Queues declared at boot get only one replica, and a policy may match queues that are imported later."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.rules.engine.suspects import suspects
from tests.support.static_checks import check_members

LOADS = "load_definitions = /etc/rabbitmq/definitions.json\n"
HINT = "cluster_formation.target_cluster_size_hint = "


def file(name: str, text: str) -> ConfigFile:
    return ConfigFile(name, Path("/mine") / name, f"/etc/rabbitmq/{name}", text.encode(), 0o644)


def body(*queues: tuple[str, str], pattern: str = "") -> str:
    """Return definitions with ``queues``, given by name and type."""
    policy = {"vhost": "/", "name": "p", "pattern": pattern, "definition": {"max-length": 900}}
    entries = [
        {"vhost": "/", "name": name, "durable": True, "auto_delete": False, "arguments": {"x-queue-type": kind}}
        for name, kind in queues
    ]
    return json.dumps({"queues": entries, "policies": [policy] if pattern else []})


def brokers(count: int, settings: str, definitions: str) -> dict[str, list[ConfigFile]]:
    files = [file("rabbitmq.conf", LOADS + settings), file("definitions.json", definitions)]
    return {f"rmq{number}": files for number in range(1, count + 1)}


@pytest.mark.parametrize(
    ("count", "settings", "kind", "is_alone"),
    [
        (3, "", "quorum", True),
        (3, "", "stream", True),
        (3, f"{HINT}2\n", "quorum", True),
        (3, f"{HINT}3\n", "quorum", False),
        (3, "", "classic", False),
        (1, "", "quorum", False),
    ],
)
def test_replicated_queue_must_be_declared_after_the_cluster_has_formed(
    count: int, settings: str, kind: str, is_alone: bool
) -> None:
    members = brokers(count, settings, body(("events", kind)))

    findings = [finding.text for finding in check_members(members, {}, {}, "3.10")]
    message = suspects("replicas", members.values())

    assert [text.partition(":")[0] for text in findings] == (["events"] if is_alone else [])
    assert (
        f'definitions.json:1: queue events in vhost /: "x-queue-type": "{kind}" '
        "(the first broker declares this queue before the others have joined" in message
    ) is is_alone
    assert all(f"{HINT}{count} to wait for all brokers" in text for text in findings)


def test_many_queues_declared_at_boot_give_one_finding() -> None:
    members = brokers(3, "", body(*((f"q{number}", "quorum") for number in range(6))))

    (finding,) = check_members(members, {}, {}, "3.10")
    assert finding.text.startswith("q0, q1, q2, q3 and 2 more: declared by the first broker")


@pytest.mark.parametrize(
    ("pattern", "later", "words"),
    [
        ("^ha", [("ha.orders", "classic")], None),
        ("^ha", [("orders", "classic")], "^ha matches no queue defined in vhost /"),
        ("^now", [], None),
    ],
)
def test_a_policy_may_reach_a_queue_that_is_imported_once_the_cluster_has_formed(
    pattern: str, later: list[Any], words: str | None
) -> None:
    members, imported = brokers(3, "", body(("now", "classic"), pattern=pattern)), file("topology.json", body(*later))

    findings = [finding.text for finding in check_members(members, {}, {}, "3.10", imported=imported)]

    assert [words in text for text in findings] == [True] if words else findings == []


def test_size_hint_is_not_advised_for_a_series_that_lacks_it() -> None:
    (finding,) = check_members(brokers(3, "", body(("events", "quorum"))), {}, {}, "3.8")

    assert finding.text.endswith("a single replica; import the queues after the cluster has formed")
