"""Reads the Compose file of the user's application."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.config.deployment.compose_files import read_project
from pytest_rmqha.config.deployment.compose_roles import split_image
from pytest_rmqha.config.deployment.compose_service import copy_service
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError

ROLE, VHOST = "rmqha.role", "rmqha.vhost"
PATTERN_LABELS = {"rmqha.sent": "sent", "rmqha.received": "received"}
MAX_SERVICES = 20
EXAMPLE_VARIABLES = {
    "AMQP_URL": "amqp://user@localhost:5672/vhost",
    **{f"AMQP_{part}": part.lower() for part in ("HOST", "HOSTS", "USER", "VHOST")},
    "AMQP_PORT": "5672",
    "AMQP_PASSWORD": "password",
}


@dataclass(frozen=True)
class ApplicationFile:
    """The private copies of an application's services.

    ``names`` are the host names of each. ``broker_names`` are those of the file's own RabbitMQ services, which do not start:
    they lead to the stack instead. ``vhost`` is the vhost of the stack whose definitions the application expects.
    """

    services: Mapping[str, Service]
    judged: tuple[str, ...]
    patterns: Mapping[tuple[str, str], re.Pattern[str]]
    names: Mapping[str, tuple[str, ...]]
    broker_names: tuple[str, ...]
    vhost: str
    notes: tuple[str, ...]


def read_application(
    file: Path, variables: Callable[[str], Mapping[str, str]] = lambda _: EXAMPLE_VARIABLES
) -> ApplicationFile:
    """Read the file, with each service's own ``variables``. Raise one UserInputError for all problems."""
    bodies = read_project([file], EXAMPLE_VARIABLES, strict=False)["services"]
    if len(bodies) > MAX_SERVICES:
        raise UserInputError(f"services of {file}", len(bodies), f"at most {MAX_SERVICES}", "test a part at a time")
    problems, notes = Problems(), Notes()
    labels = {name: _read_labels(name, body, problems) for name, body in bodies.items()}
    judged = tuple(name for name in bodies if labels[name].get(ROLE) == "app")
    if not judged:
        expected, remedy = (
            f"at least one service with the label {ROLE}: app",
            "add it to each service that uses RabbitMQ",
        )
        problems.add(
            UserInputError(f"application {file}", ", ".join(bodies) or "no services", expected, remedy), decisive=True
        )
    brokers = [name for name, body in bodies.items() if name not in judged and _is_rabbitmq(body)]
    services, patterns = {}, {}
    for name in (name for name in bodies if name not in brokers):
        with problems.collecting():
            project = read_project([file], variables(name), strict=False)
            services[name] = _connect(
                copy_service(name, project["services"][name], project, notes), variables(name), brokers
            )
        for label in labels[name].keys() & PATTERN_LABELS.keys():
            with problems.collecting():
                patterns[name, PATTERN_LABELS[label]] = _compile(name, label, labels[name][label])
    if len(kinds := {kind for _, kind in patterns}) == 1:
        notes.assume(f"message loss is not measured, because only rmqha.{kinds.pop()} is set.")
    for name in brokers:
        notes.substitute("not started; its name leads to the entry point of the stack.", name)
    problems.raise_if_any()
    names = {name: _list_names(name, body) for name, body in bodies.items()}
    return ApplicationFile(
        services,
        judged,
        patterns,
        {name: names[name] for name in services},
        tuple(alias for name in brokers for alias in names[name]),
        next((labels[name][VHOST] for name in judged if VHOST in labels[name]), ""),
        (*notes.assumptions, *notes.substitutions),
    )


def _read_labels(name: str, body: Mapping[str, Any], problems: Problems) -> dict[str, str]:
    labels = {key: str(value) for key, value in body.get("labels", {}).items() if key.startswith("rmqha.")}
    known = (ROLE, VHOST, *PATTERN_LABELS)
    for key in labels.keys() - {*known}:
        problems.add(UserInputError(f"label of service {name}", key, f"one of {', '.join(known)}", "correct it"))
    if labels.get(ROLE, "app") != "app":
        remedy = "correct it, or remove it from a service that is not to be judged"
        problems.add(UserInputError(f"label {ROLE} of service {name}", labels[ROLE], "app", remedy))
    return labels


def _compile(name: str, label: str, text: str) -> re.Pattern[str]:
    what, expected = (
        f"label {label} of service {name}",
        "a regular expression whose one group, if any, is the message id",
    )
    try:
        pattern = re.compile(text)
    except re.error as error:
        raise UserInputError(what, text, expected, f"correct it ({error})") from None
    if pattern.groups > 1 or pattern.search(""):
        raise UserInputError(what, text, expected, "write other groups as (?:...), and require at least one character")
    return pattern


def _is_rabbitmq(body: Mapping[str, Any]) -> bool:
    return split_image(str(body.get("image") or ""))[0].rpartition("/")[2] == "rabbitmq"


def _connect(service: Service, variables: Mapping[str, str], absent: list[str]) -> Service:
    """Add the variables, which replace any of the same name: those would lead to another broker."""
    settings = dict(service.settings)
    settings["environment"] = {"PYTHONUNBUFFERED": "1", **settings.get("environment", {}), **variables}
    settings["depends_on"] = {name: one for name, one in settings.get("depends_on", {}).items() if name not in absent}
    return replace(service, settings=settings)


def _list_names(name: str, body: Mapping[str, Any]) -> tuple[str, ...]:
    aliases = (alias for network in body.get("networks", {}).values() for alias in (network or {}).get("aliases", ()))
    return tuple(
        dict.fromkeys(map(str, filter(None, (body.get("hostname"), name, body.get("container_name"), *aliases))))
    )
