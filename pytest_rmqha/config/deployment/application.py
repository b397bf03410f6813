"""Reads the Compose file of the user's application."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.config.deployment.compose.files import INACTIVE, READ, STANDARD_NAMES, read_project
from pytest_rmqha.config.deployment.compose.roles import Candidate, is_broker, split_image
from pytest_rmqha.config.deployment.compose.service import KEPT, MENTIONED, copy_service, get_nested
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError

ROLE, VHOST = "rmqha.role", "rmqha.vhost"
PATTERN_LABELS = {"rmqha.sent": "sent", "rmqha.received": "received"}
MAX_SERVICES = 20
HANDLED = frozenset(
    (
        *KEPT,
        *MENTIONED,
        "image",
        "build",
        "pull_policy",
        "env_file",
        "volumes",
        "configs",
        "secrets",
        "restart",
        "deploy",
    )
) | {"scale", "profiles", "labels", "hostname", "container_name", "networks", "links", "ports", "expose", "logging"}
"""The keys of a service that are applied, have a note of their own, or do not affect its behaviour."""
HANDLED_IN_DEPLOY = (
    *("replicas", "mode", "labels", "restart_policy.condition", "resources.limits.memory"),
    *(key.removeprefix("deploy.") for key in MENTIONED if key.startswith("deploy.")),
)
_CERTIFICATES = re.compile(r"cert|ssl|tls|\.pem$")
EXAMPLE_VARIABLES = {
    "AMQP_URL": "amqp://user@localhost:5672/vhost",
    **{f"AMQP_{part}": part.lower() for part in ("HOST", "HOSTS", "USER", "VHOST")},
    "AMQP_PORT": "5672",
    "AMQP_PASSWORD": "password",
}


@dataclass(frozen=True)
class ApplicationFile:
    """The private copies of an application's services. A service with several replicas has one for each.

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
    declared = read_project([file], EXAMPLE_VARIABLES, strict=False)
    bodies, problems, notes = declared["services"], Problems(), Notes()
    every = {name: Candidate(name, body, declared) for name, body in {**bodies, **declared[INACTIVE]}.items()}
    brokers = [name for name, one in every.items() if _get_role(one.body) != "app" and _is_rabbitmq(one)]
    replicas = {
        name: _name_replicas(name, body, every, problems) for name, body in bodies.items() if name not in brokers
    }
    if (count := sum(map(len, replicas.values()))) > MAX_SERVICES:
        expected, remedy = f"at most {MAX_SERVICES}, counting each replica", "test a part at a time, or fewer replicas"
        raise UserInputError(f"services of {file}", count, expected, remedy)
    _note_left_out(file, declared, replicas, brokers, notes)
    labels = {name: _read_labels(name, body, problems) for name, body in bodies.items()}
    labelled = [name for name in replicas if replicas[name] and labels[name].get(ROLE) == "app"]
    if not labelled:
        got = ", ".join(name for name in bodies if name in brokers or replicas[name]) or "no services"
        remedy = "add it to each service that uses RabbitMQ"
        remedy += "".join(f"; {note.rstrip('.')}" for note in notes.assumptions)
        expected = f"at least one service with the label {ROLE}: app"
        problems.add(UserInputError(f"application {file}", got, expected, remedy), decisive=True)
    services, patterns, names = {}, dict[tuple[str, str], re.Pattern[str]](), {}
    for name, copies in replicas.items():
        with problems.collecting():
            for copy in copies:
                project = read_project([file], variables(copy), strict=False)
                service = copy_service(name, project["services"][name], project, notes)
                services[copy] = _connect(service, variables(copy), replicas)
                names[copy] = _list_names(every[name]) if copy == name else (copy, *_list_names(every[name]))
        for label in labels[name].keys() & PATTERN_LABELS.keys():
            with problems.collecting():
                pattern = _compile(name, label, labels[name][label])
                patterns |= {(copy, PATTERN_LABELS[label]): pattern for copy in copies}
    if len(kinds := {kind for _, kind in patterns}) == 1:
        notes.assume(f"message loss is not measured, because only rmqha.{kinds.pop()} is set.")
    problems.raise_if_any()
    return ApplicationFile(
        services,
        tuple(copy for name in labelled for copy in replicas[name]),
        patterns,
        names,
        tuple(alias for name in brokers for alias in _list_names(every[name])),
        next((labels[name][VHOST] for name in labelled if VHOST in labels[name]), ""),
        (*notes.assumptions, *notes.substitutions),
    )


def _name_replicas(name: str, body: Mapping[str, Any], taken: Collection[str], problems: Problems) -> list[str]:
    """Return the service's own name, or a numbered one for each of its replicas."""
    stated = {str(one) for one in (get_nested(body, "deploy", "replicas"), body.get("scale")) if one is not None}
    count = " and ".join(sorted(stated)) if stated else "1"
    if not re.fullmatch(r"[0-9]{1,4}", count):
        expected, remedy = "one whole number up to 9999", "correct deploy.replicas or scale"
        problems.add(UserInputError(f"replicas of service {name}", count or "nothing", expected, remedy))
        return [name]
    numbered = (f"{name}-{number}" for number in itertools.count(1) if f"{name}-{number}" not in taken)
    return [name] if int(count) == 1 else list(itertools.islice(numbered, int(count)))


def _note_left_out(
    file: Path, project: Mapping[str, Any], replicas: Mapping[str, Sequence[str]], brokers: Sequence[str], notes: Notes
) -> None:
    """Note the files, services and keys that the run does not use."""
    stems = {Path(name).stem for name in STANDARD_NAMES} if file.name in STANDARD_NAMES else {file.stem}
    for other in sorted(file.parent.glob("*.override.y*ml")):
        if other.name.rpartition(".override.")[0] in stems and not any(map(other.samefile, project[READ])):
            both = f"include: [{{path: [{file.name}, {other.name}]}}]"
            notes.assume(f"{other.name} is not read; to apply it, pass a file beside it that contains '{both}'.")
    for name, body in project[INACTIVE].items():
        if name not in brokers:
            state = "neither started nor judged" if _get_role(body) == "app" else "not started"
            notes.assume(f"{state}, because its profile is inactive; set COMPOSE_PROFILES={body['profiles'][0]}.", name)
    for name in brokers:
        notes.substitute("not started, nor is its setup applied; its name leads to the entry point of the stack.", name)
    for name, copies in replicas.items():
        body = project["services"][name]
        unused = [key for key in body if body[key] and key not in HANDLED and not key.startswith("x-")]
        unused += [f"deploy.{key}" for key in _list_unused(body.get("deploy", {}))]
        if not copies:
            notes.assume("not started, because it has 0 replicas.", name)
        elif unused:
            notes.substitute(f"the copy ignores {', '.join(unused)}.", name)


def _list_unused(deploy: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    for key, value in deploy.items():
        if isinstance(value, Mapping) and any(one.startswith(f"{prefix}{key}.") for one in HANDLED_IN_DEPLOY):
            yield from _list_unused(value, f"{prefix}{key}.")
        elif value and prefix + key not in HANDLED_IN_DEPLOY:
            yield prefix + key


def _get_role(body: Mapping[str, Any]) -> object:
    return get_nested(body, "labels", ROLE)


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


def _is_rabbitmq(one: Candidate) -> bool:
    """Return whether the service is a broker, a job with its image, or anything else that offers its port."""
    programs = (one.program, split_image(str(one.body.get("image") or ""))[0].rpartition("/")[2])
    # A client may keep its certificates in RabbitMQ's folder.
    mounts = [mount for mount in one.body.get("volumes", ()) if not _CERTIFICATES.search(mount["target"])]
    return "rabbitmq" in programs or 5672 in one.ports or is_broker(replace(one, body={**one.body, "volumes": mounts}))


def _connect(service: Service, variables: Mapping[str, str], replicas: Mapping[str, Sequence[str]]) -> Service:
    """Add the variables, which replace any of the same name: those would lead to another broker."""
    settings = dict(service.settings)
    settings["environment"] = {"PYTHONUNBUFFERED": "1", **settings.get("environment", {}), **variables}
    awaited = settings.get("depends_on", {})
    settings["depends_on"] = {copy: one for name, one in awaited.items() for copy in replicas.get(name, ())}
    return replace(service, settings=settings)


def _list_names(one: Candidate) -> tuple[str, ...]:
    return tuple(dict.fromkeys((one.hostname, *one.aliases)))
