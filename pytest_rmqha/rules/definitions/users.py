"""Diagnosis rules for the users and permissions in definitions."""

from __future__ import annotations

from collections.abc import Iterator

from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.model.findings.problems import Symptom
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.definitions import edits
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.entries import list_defined
from pytest_rmqha.rules.engine.examples import (
    Example,
    definitions_json,
)
from pytest_rmqha.rules.engine.rule import (
    Certainty,
    Match,
    Place,
    always,
    finder_rule,
    rule,
    suspect_unless,
)
from pytest_rmqha.rules.engine.stack_context import GUEST
from pytest_rmqha.rules.rabbitmq.certainty import has_default_login


@finder_rule(
    id="definitions.guest-user",
    title="The default user guest is defined",
    pattern=r'.*"name":\s*"guest"',
    symptoms=[Symptom.OPEN_ENDPOINTS, Symptom.DEFAULT_LOGIN],
    harm=Severity.EXPOSURE,
    claims={Certainty.RISK: always},
    depends_on="whether guest may log in from other hosts, as the official image allows",
    message="defines the well-known default user",
    fix=f"Replace guest with a user of your own. {remedies.DELETE_GUEST}",
    edit=edits.replace_guest,
    example=Example(
        before=definitions_json(users=[{"name": "guest"}]),
        after=definitions_json(users=[{"name": "app"}]),
    ),
)
def find_guest(context: Context) -> Iterator[Place]:
    is_local = all(broker.get_value("loopback_users.guest") == "true" for broker in context.stack.brokers)
    for user in list_defined(context, "users"):
        if user.entry.get("name") == GUEST:
            yield user.place("name", at_most=suspect_unless(has_default_login(context) and not is_local))


def _has_users_without_permissions(match: Match) -> bool:
    definitions = match.context.stack.definitions
    is_loaded_at_boot = bool(find_boot_definitions(match.context.files))
    return is_loaded_at_boot and bool(definitions.list_entries("users")) and not definitions.list_entries("permissions")


@rule(
    id="definitions.no-permissions",
    title="No user of the application has permissions",
    pattern=r'.*"permissions"',
    required=r'.*"permissions"',
    setting="permissions",
    symptoms=[Symptom.LOGINS],
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: _has_users_without_permissions},
    depends_on="whether something else grants permissions",
    message="none of your users has permissions, and a broker that loads definitions creates no default user",
    fix=(
        "Grant your application's user permissions on its vhost, on a running cluster with 'rabbitmqctl "
        "set_permissions'."
    ),
    edit=edits.grant_permissions,
    example=Example(before=definitions_json(permissions=[]), after=definitions_json(permissions=[{"user": "app"}])),
)
def permits_only_guest(_: str, context: Context) -> bool:
    return all(permission.get("user") == GUEST for permission in context.stack.definitions.list_entries("permissions"))
