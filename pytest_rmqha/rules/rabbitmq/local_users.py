"""The diagnosis rule for users that may log in only from a broker's own host."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.formats.rabbitmq.logins import list_external_backends, read_local_users
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import LOAD_DEFINITIONS, Example, FileTexts, definitions_json, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.stack_context import GUEST

LOCAL_USER = "rabbitmq.local-user"
ALLOW_REMOTE_LOGINS = (
    "Take your application's user out of loopback_users, and restart the brokers one at a time. If Bitnami's image "
    "writes that setting, set RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS=true."
)


def _build_example(local_user: str) -> FileTexts:
    definitions = definitions_json(users=[{"name": "app"}], permissions=[{"user": "app", "vhost": "/"}])
    return definitions | rabbitmq_conf(LOAD_DEFINITIONS, f"loopback_users.{local_user} = true")


@finder_rule(
    id=LOCAL_USER,
    title="No user can log in from another host",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    depends_on="whether clients reach a broker from another host, and have no other user",
    source="rabbitmq.com/docs/access-control",
    message="a user in loopback_users can log in only from the broker's own host, with any protocol",
    fix=ALLOW_REMOTE_LOGINS,
    example=Example(before=_build_example("app"), after=_build_example("guest")),
)
def find_local_users(context: Context) -> Iterator[Place]:
    """Yield the line of each user that has permissions, if all of them are local."""
    local_users = read_local_users(context.settings)
    if local_users.keys() <= {GUEST} or list_external_backends(context.settings):
        return
    permissions = context.stack.definitions.list_entries("permissions")
    users = {str(permission.get("user")) for permission in permissions} - {GUEST}
    if not users <= local_users.keys():
        return
    for user in sorted(users):
        detail = f"the user {user} can log in only from the broker's own host, and no user with permissions from others"
        yield replace(Place.at_setting(local_users[user], detail), subject=f"user {user}")
