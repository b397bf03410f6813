"""The diagnosis rule for a default user that the broker never creates."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from pytest_rmqha.deployment.origin import LOAD_KEYS, find_boot_definitions
from pytest_rmqha.formats.rabbitmq.broker_environment import get_variable
from pytest_rmqha.model import releases
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.examples import LOAD_DEFINITIONS, Example, FileTexts, definitions_json, rabbitmq_conf
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.rabbitmq.release_series import get_version


def _build_example(defined_user: str) -> FileTexts:
    return definitions_json(users=[{"name": defined_user}]) | rabbitmq_conf(LOAD_DEFINITIONS, "default_user = app")


@finder_rule(
    id="rabbitmq.default-user-not-created",
    title="The default user is never created",
    harm=Severity.OUTAGE,
    claims={Certainty.RISK: always},
    depends_on="whether something else creates that user",
    source="rabbit.erl",
    message="a new cluster that loads definitions at boot does not create the default user",
    fix="Add the user and its permissions to the definitions.",
    example=Example(before=_build_example("monitor"), after=_build_example("app")),
)
def find_uncreated_default_user(context: Context) -> Iterator[Place]:
    """Yield ``default_user``, or the setting that loads the definitions if a variable names the user."""
    values = context.settings.values
    if not find_boot_definitions(context.files):
        return
    if releases.NO_DEFAULT_USER.is_missing_from(get_version(context)) and "load_definitions" not in values:
        return
    from_variable = get_variable("DEFAULT_USER", context.member, context.member.environment).value
    name = from_variable or context.settings.get_value("default_user")
    if (
        not name
        or "$" in name
        or any(user.get("name") == name for user in context.stack.definitions.list_entries("users"))
    ):
        return

    key = next(key for key in LOAD_KEYS if key in values) if from_variable else "default_user"
    detail = f"a new cluster never creates the default user {name}, because it loads definitions, which lack that user"
    yield replace(Place.at_setting(values[key], detail), subject=f"user {name}")
