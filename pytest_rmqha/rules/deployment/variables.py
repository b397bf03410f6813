"""The rule for environment variables that look like settings of RabbitMQ, but that it does not read."""

from __future__ import annotations

import re
from collections.abc import Iterator

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.facts.unread_variables import list_unread_variables
from pytest_rmqha.formats.config_file import SourceLine
from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.rules.engine import remedies
from pytest_rmqha.rules.engine.context import Context
from pytest_rmqha.rules.engine.deployment_examples import compose_project
from pytest_rmqha.rules.engine.examples import Example
from pytest_rmqha.rules.engine.rule import Certainty, Place, always, finder_rule
from pytest_rmqha.rules.engine.whole_deployment import locate_brokers, make_place, once_per_deployment


@finder_rule(
    id="deployment.unread-variable",
    title="RabbitMQ does not read a variable",
    harm=Severity.OTHER,
    claims={Certainty.RISK: always},
    depends_on="whether you rely on it",
    source="rabbit_env.erl, and docker-entrypoint.sh of the official image",
    message="neither RabbitMQ nor its official image reads this variable, so the setting keeps its default",
    fix="Put the setting into rabbitmq.conf, and remove the variable.",
    fix_variants={remedies.ERLANG_TERMS: "Put the setting into the brokers' Erlang terms, and remove the variable."},
    example=Example(
        before=compose_project("environment: {RABBITMQ_CLUSTER_PARTITION_HANDLING: pause_minority}"),
        after=compose_project(),
    ),
)
@once_per_deployment
def find_unread_variables(files: Configuration, _: Context) -> Iterator[Place]:
    lines = {}
    for broker in files.brokers:
        for variable in list_unread_variables(files, broker):
            line = variable.line or _locate_variable(files, broker, variable.name)
            lines[line.file.origin, line.number, variable.name] = line, variable
    for line, variable in lines.values():
        detail = f"nothing reads this variable, so it does not set {variable.setting}"
        yield make_place(line._replace(text=variable.name), variable.name, detail)


def _locate_variable(files: Configuration, broker: str, name: str) -> SourceLine:
    """Return its first line from the broker's on, or else above that, as in an anchor, or else the broker's line."""
    container = files.deployment.containers.get(broker)
    start = container.line if container else locate_brokers(files)
    mention = re.compile(rf"^[^#]*\b{name}\b")
    numbers = [number for number, text in enumerate(start.file.lines, start=1) if mention.match(text)]
    later_numbers = [number for number in numbers if number >= start.number]
    return start._replace(number=next(iter(later_numbers or numbers), start.number))
