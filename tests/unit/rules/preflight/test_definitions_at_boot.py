"""Definitions that are valid JSON but stop a broker's boot are reported."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.model.findings.finding import ERROR, UNCHECKED, WARNING
from pytest_rmqha.rules.engine.stack_check import check_importable
from pytest_rmqha.rules.preflight.consistency import check_settings
from tests.support.rewritten import file
from tests.support.static_checks import check_members

ALL = {"configure": ".*", "write": ".*", "read": ".*"}
USER = {"name": "app", "password_hash": "x", "tags": ""}


def broker(
    body: dict[str, Any], settings: str = "load_definitions = /etc/rabbitmq/definitions.json"
) -> list[ConfigFile]:
    texts = {"rabbitmq.conf": settings, "definitions.json": json.dumps(body)}
    return [
        ConfigFile(name, Path("/mine") / name, f"/etc/rabbitmq/{name}", text.encode(), 0o644)
        for name, text in texts.items()
    ]


@pytest.mark.parametrize(("line", "severity"), [("3.8", WARNING), ("3.12", WARNING), ("3.13", ERROR), ("4.3", ERROR)])
def test_export_of_a_single_vhost_is_reported_once(line: str, severity: str) -> None:
    queues = [{"name": name, "durable": True, "auto_delete": False} for name in "ab"]
    binding = {"source": "x", "destination": "a", "destination_type": "queue", "routing_key": ""}

    (finding,) = check_importable(file("definitions.json", json.dumps({"queues": queues, "bindings": [binding]})), line)

    assert finding.severity == severity
    assert "have no vhost, as in an export of a single vhost" in finding.text


@pytest.mark.parametrize(
    ("user", "expected"),
    [
        (USER, []),
        ({"name": "by-certificate", "tags": []}, []),
        ({"name": "of-3.6", "administrator": "true"}, []),
        ({"name": "a", "password": "x"}, ['users: a lacks tags; add "tags": "" for a user without any']),
        ({**USER, "password": "x"}, ["users: app has both password and password_hash; remove one"]),
    ],
)
def test_invalid_user_is_reported(user: dict[str, Any], expected: list[str]) -> None:
    findings = check_importable(file("definitions.json", json.dumps({"users": [user]})), "4.2")

    assert [(finding.severity, finding.text) for finding in findings] == [(ERROR, text) for text in expected]


def test_policy_needs_a_pattern_but_no_priority() -> None:
    policy = {"vhost": "/", "name": "p", "definition": {"max-length": 9}}
    findings = check_importable(
        file("definitions.json", json.dumps({"policies": [policy, {**policy, "pattern": "."}]})), "4.2"
    )

    assert [(finding.severity, finding.text) for finding in findings] == [(ERROR, "policies: p lacks pattern")]


def test_permissions_for_an_undeclared_user_or_vhost_are_reported() -> None:
    permissions = [
        {"user": user, "vhost": vhost, **ALL} for user, vhost in (("app", "shop"), ("ap", "shop"), ("app", "/"))
    ]
    files = broker({"users": [USER], "vhosts": [{"name": "shop"}], "permissions": permissions})
    findings = check_members({"rmq1": files}, {}, {}, "4.2")

    assert [finding.text for finding in findings] == [
        "permissions: user ap is not defined under users, so the import fails",
        "permissions: vhost / is not defined under vhosts, so the import fails",
    ]
    assert {finding.severity for finding in findings} == {ERROR}


@pytest.mark.parametrize(("line", "finding_count"), [("3.8", 0), ("3.10", 2)])
def test_management_import_on_3_8_may_use_the_default_user_and_vhost(line: str, finding_count: int) -> None:
    body = {"permissions": [{"user": "guest", "vhost": "/", **ALL}]}
    files = broker(body, "management.load_definitions = /etc/rabbitmq/definitions.json")

    assert len(check_members({"rmq1": files}, {}, {}, line)) == finding_count


def test_external_definitions_are_reported_as_unchecked() -> None:
    (finding,) = check_settings(
        broker({}, "definitions.import_backend = https\ndefinitions.https.url = https://a.org/d.json")
    )

    assert (finding.line, finding.severity) == (2, UNCHECKED)
    assert finding.text.endswith("use load_definitions with a file")


@pytest.mark.parametrize("users", [None, 5])
def test_users_section_that_is_not_a_list_is_reported(users):
    (finding,) = check_importable(file("definitions.json", json.dumps({"users": users})), "4.2")

    assert finding.text == "users: expected a list of objects"


def test_references_are_not_checked_in_a_file_with_another_error():
    files = broker({"users": {"app": USER}, "permissions": [{"user": "app", "vhost": "/", **ALL}]})

    (finding,) = check_members({"rmq1": files}, {}, {}, "4.2")

    assert finding.rule == "definitions.wrong-structure"


def test_definitions_imported_after_clustering_are_left_to_check_importable():
    imported = file("topology.json", '{"users": {{ users }}}')

    assert check_members({"rmq1": []}, {}, {}, "4.2", imported=imported) == []
    assert [finding.rule for finding in check_importable(imported, "4.2")] == ["definitions.invalid-json"]
