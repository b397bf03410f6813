"""Reads the Compose file of the user's application.

Its services run against the stack under test, which takes the place of any RabbitMQ in the file. The *judged* services,
which have the label ``rmqha.role: app``, are checked; the others, such as a database, only support them.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.user_patterns import UserPattern, compile_pattern
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.candidate import Candidate, list_candidates, list_inactive, split_image
from pytest_rmqha.importers.compose.container_settings import get_nested
from pytest_rmqha.importers.compose.members.service import KEPT_KEYS, NOTED_KEYS, copy_service
from pytest_rmqha.importers.compose.roles import is_broker
from pytest_rmqha.importers.compose.selection.files import FILES_READ, INACTIVE, STANDARD_NAMES, read_project
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.findings.difference import DifferenceKind, list_texts
from pytest_rmqha.model.topology import AMQP

ROLE_LABEL = "rmqha.role"
VHOST_LABEL = "rmqha.vhost"
PATTERN_LABELS = {"rmqha.sent": "sent", "rmqha.received": "received"}
JUDGED_ROLE = "app"
MAX_SERVICES = 20
HANDLED_KEYS = frozenset(
    {
        *KEPT_KEYS,
        *NOTED_KEYS,
        "image",
        "build",
        "pull_policy",
        "env_file",
        "volumes",
        "configs",
        "secrets",
        "restart",
        "deploy",
        "scale",
        "profiles",
        "labels",
        "hostname",
        "container_name",
        "networks",
        "links",
        "ports",
        "expose",
        "logging",
    }
)
"""The keys of a service that are applied, have a note of their own, or do not affect its behaviour."""
HANDLED_DEPLOY_KEYS = (
    "replicas",
    "mode",
    "labels",
    "restart_policy.condition",
    "resources.limits.memory",
    *(key.removeprefix("deploy.") for key in NOTED_KEYS if key.startswith("deploy.")),
)
EXAMPLE_VARIABLES = {
    "AMQP_URL": "amqp://user@localhost:5672/vhost",
    "AMQP_HOST": "host",
    "AMQP_HOSTS": "hosts",
    "AMQP_USER": "user",
    "AMQP_VHOST": "vhost",
    "AMQP_PORT": "5672",
    "AMQP_PASSWORD": "password",
}
"""Stand-ins for the variables that a run supplies, so that the file can be read before there is a stack."""

_CERTIFICATE_PATH = re.compile(r"cert|ssl|tls|\.pem$")
"""Matches ``/etc/rabbitmq/certs``. A client may keep its certificates in RabbitMQ's folder without being a broker."""
_REPLICA_COUNT = re.compile(r"[0-9]{1,4}")
"""Matches ``3``. The count is limited because a name is made for each replica."""


@dataclass(frozen=True)
class ApplicationFile:
    """The private copies of an application's services. A service with several replicas has one for each."""

    services: Mapping[str, Service]
    judged: tuple[str, ...]
    """The services whose behaviour is checked: those with the label ``rmqha.role: app``."""
    patterns: Mapping[tuple[str, str], UserPattern]
    """The patterns that find message ids in the output, by service and by "sent" or "received"."""
    names: Mapping[str, tuple[str, ...]]
    """The host names of each service."""
    broker_names: tuple[str, ...]
    """The host names of the file's own RabbitMQ services, which do not start. They lead to the stack instead."""
    vhost: str
    """The vhost of the stack whose definitions the application expects."""
    notes: tuple[str, ...]


def read_application(
    file: Path, variables: Callable[[str], Mapping[str, str]] = lambda _: EXAMPLE_VARIABLES
) -> ApplicationFile:
    """Read the file, with each service's own ``variables``. Raise one UserInputError for all problems."""
    return _ApplicationReader(file, variables).read()


class _ApplicationReader:
    """Reads one file. Each active service that is not a broker becomes one copy for each replica."""

    def __init__(self, file: Path, get_variables: Callable[[str], Mapping[str, str]]) -> None:
        self.file = file
        self.get_variables = get_variables
        self.problems = Problems()
        self.notes = Notes()

        self.project = read_project([file], EXAMPLE_VARIABLES, strict=False)
        candidates = list_candidates(self.project) + list_inactive(self.project)
        self.candidates = {candidate.name: candidate for candidate in candidates}
        self.brokers = [candidate.name for candidate in candidates if _is_replaced_by_stack(candidate)]

        self.replicas: dict[str, list[str]] = {}  # by service, as in {"worker": ["worker-1", "worker-2"]}

        # These are keyed by replica.
        self.services: dict[str, Service] = {}
        self.host_names: dict[str, tuple[str, ...]] = {}
        self.patterns: dict[tuple[str, str], UserPattern] = {}

    def read(self) -> ApplicationFile:
        self._plan_replicas()
        self._note_unread_override_files()
        self._note_skipped_services()
        self._note_unused_definitions()

        labels = {name: _read_labels(name, body, self.problems) for name, body in self.project["services"].items()}
        started = [name for name, replicas in self.replicas.items() if replicas]
        judged = [name for name in started if labels[name].get(ROLE_LABEL) == JUDGED_ROLE]
        if not judged:
            self.problems.add(self._explain_missing_role(), decisive=True)

        for name in self.replicas:
            with self.problems.collecting():
                self._copy_replicas(name)
            self._add_patterns(name, labels[name])
        self._note_unpaired_pattern()
        self.problems.raise_if_any()

        vhosts = [labels[name][VHOST_LABEL] for name in judged if VHOST_LABEL in labels[name]]
        return ApplicationFile(
            services=self.services,
            judged=tuple(replica for name in judged for replica in self.replicas[name]),
            patterns=self.patterns,
            names=self.host_names,
            broker_names=tuple(alias for name in self.brokers for alias in self._list_host_names(name)),
            vhost=vhosts[0] if vhosts else "",
            notes=self._list_notes(DifferenceKind.GUESS) + self._list_notes(DifferenceKind.SUBSTITUTION),
        )

    def _plan_replicas(self) -> None:
        for name, body in self.project["services"].items():
            if name not in self.brokers:
                replica_count = _read_replica_count(name, body, self.problems)
                self.replicas[name] = _name_replicas(name, replica_count, taken=self.candidates)

        count = sum(len(replicas) for replicas in self.replicas.values())
        if count > MAX_SERVICES:
            expected = f"at most {MAX_SERVICES}, counting each replica"
            remedy = "test a part at a time, or fewer replicas"
            raise UserInputError(f"services of {self.file}", count, expected, remedy)

    def _note_unread_override_files(self) -> None:
        """Note a file such as compose.override.yml, which does not apply when a Compose file is named."""
        base_names = STANDARD_NAMES if self.file.name in STANDARD_NAMES else [self.file.name]
        base_stems = {Path(name).stem for name in base_names}
        for override in sorted(self.file.parent.glob("*.override.y*ml")):
            stem = override.name.rpartition(".override.")[0]
            if stem in base_stems and not self._was_read(override):
                include = f"include: [{{path: [{self.file.name}, {override.name}]}}]"
                self.notes.assume(
                    f"{override.name} is not read; to apply it, pass a file beside it that contains '{include}'."
                )

    def _was_read(self, file: Path) -> bool:
        return any(file.samefile(path) for path in self.project[FILES_READ])

    def _note_skipped_services(self) -> None:
        for name, body in self.project[INACTIVE].items():
            if name not in self.brokers:
                state = "neither started nor judged" if _is_judged(body) else "not started"
                profile = body["profiles"][0]
                self.notes.assume(f"{state}, because its profile is inactive; set COMPOSE_PROFILES={profile}.", name)

        for name in self.brokers:
            sentence = "not started, nor is its setup applied; its name leads to the entry point of the stack."
            self.notes.substitute(sentence, name)

    def _note_unused_definitions(self) -> None:
        for name, replicas in self.replicas.items():
            unused_keys = list(_list_unused_keys(self.project["services"][name]))
            if not replicas:
                self.notes.assume("not started, because it has 0 replicas.", name)
            elif unused_keys:
                self.notes.substitute(f"the copy ignores {', '.join(unused_keys)}.", name)

    def _note_unpaired_pattern(self) -> None:
        directions = {direction for _, direction in self.patterns}
        if len(directions) == 1:
            [direction] = directions
            self.notes.assume(f"message loss is not measured, because only rmqha.{direction} is set.")

    def _list_notes(self, kind: DifferenceKind) -> tuple[str, ...]:
        return list_texts(self.notes.differences, kind)

    def _explain_missing_role(self) -> UserInputError:
        names = [name for name in self.project["services"] if name in self.brokers or self.replicas[name]]
        got = ", ".join(names) or "no services"
        expected = f"at least one service with the label {ROLE_LABEL}: {JUDGED_ROLE}"
        # The label may be in a file or on a service that was left out.
        hints = [note.rstrip(".") for note in self._list_notes(DifferenceKind.GUESS)]
        remedy = "; ".join(["add it to each service that uses RabbitMQ", *hints])
        return UserInputError(f"application {self.file}", got, expected, remedy)

    def _copy_replicas(self, name: str) -> None:
        for replica in self.replicas[name]:
            # The file is read again, because it may interpolate the replica's own variables.
            project = read_project([self.file], self.get_variables(replica), strict=False)
            service = copy_service(name, project["services"][name], project, self.notes)
            self.services[replica] = _connect(service, self.get_variables(replica), self.replicas)
            host_names = self._list_host_names(name)
            self.host_names[replica] = host_names if replica == name else (replica, *host_names)

    def _add_patterns(self, name: str, labels: Mapping[str, str]) -> None:
        for label in labels.keys() & PATTERN_LABELS.keys():
            with self.problems.collecting():
                pattern = _compile_pattern(name, label, labels[label])
                for replica in self.replicas[name]:
                    self.patterns[replica, PATTERN_LABELS[label]] = pattern

    def _list_host_names(self, name: str) -> tuple[str, ...]:
        candidate = self.candidates[name]
        return tuple(dict.fromkeys((candidate.hostname, *candidate.aliases)))


def _read_replica_count(name: str, body: Mapping[str, Any], problems: Problems) -> int:
    """Return the count in ``deploy.replicas`` or ``scale``. If it is invalid, report that and go on with one."""
    declared = (get_nested(body, "deploy", "replicas"), body.get("scale"))
    counts = sorted({str(count) for count in declared if count is not None})
    if not counts:
        return 1
    if len(counts) == 1 and _REPLICA_COUNT.fullmatch(counts[0]):
        return int(counts[0])

    got = " and ".join(counts) or "nothing"
    remedy = "correct deploy.replicas or scale"
    problems.add(UserInputError(f"replicas of service {name}", got, "one whole number up to 9999", remedy))
    return 1


def _name_replicas(name: str, count: int, taken: Collection[str]) -> list[str]:
    """Return the service's own name, or a numbered one for each of its replicas."""
    if count == 1:
        return [name]
    numbered_names = (f"{name}-{number}" for number in itertools.count(1))
    free_names = (replica for replica in numbered_names if replica not in taken)
    return list(itertools.islice(free_names, count))


def _list_unused_keys(body: Mapping[str, Any]) -> Iterator[str]:
    for key, value in body.items():
        if value and key not in HANDLED_KEYS and not key.startswith("x-"):
            yield key
    yield from _list_unused_deploy_keys(body.get("deploy", {}))


def _list_unused_deploy_keys(section: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    for key, value in section.items():
        path = prefix + key
        is_partly_handled = any(handled.startswith(f"{path}.") for handled in HANDLED_DEPLOY_KEYS)
        if isinstance(value, Mapping) and is_partly_handled:
            yield from _list_unused_deploy_keys(value, f"{path}.")
        elif value and path not in HANDLED_DEPLOY_KEYS:
            yield f"deploy.{path}"


def _is_judged(body: Mapping[str, Any]) -> bool:
    return bool(get_nested(body, "labels", ROLE_LABEL) == JUDGED_ROLE)


def _read_labels(name: str, body: Mapping[str, Any], problems: Problems) -> dict[str, str]:
    """Return the service's ``rmqha.*`` labels, and report the invalid ones."""
    labels = {key: str(value) for key, value in body.get("labels", {}).items() if key.startswith("rmqha.")}
    known = (ROLE_LABEL, VHOST_LABEL, *PATTERN_LABELS)
    for key in labels.keys() - set(known):
        problems.add(UserInputError(f"label of service {name}", key, f"one of {', '.join(known)}", "correct it"))

    role = labels.get(ROLE_LABEL)
    if role not in (None, JUDGED_ROLE):
        remedy = "correct it, or remove it from a service that is not to be judged"
        problems.add(UserInputError(f"label {ROLE_LABEL} of service {name}", role, JUDGED_ROLE, remedy))
    return labels


def _compile_pattern(name: str, label: str, text: str) -> UserPattern:
    what = f"label {label} of service {name}"
    expected = "a regular expression whose one group, if any, is the message id"
    try:
        pattern = compile_pattern(text)
    except ValueError as error:
        raise UserInputError(what, text, expected, f"correct it ({error})") from None
    matches_empty_text = pattern.search("")
    if pattern.groups > 1 or matches_empty_text:
        raise UserInputError(what, text, expected, "write other groups as (?:...), and require at least one character")
    return pattern


def _is_replaced_by_stack(candidate: Candidate) -> bool:
    """Return whether the service is a broker, a job with its image, or anything else that offers its port."""
    if _is_judged(candidate.body):
        return False
    declared_image = split_image(str(candidate.body.get("image") or ""))
    if "rabbitmq" in (candidate.program, declared_image.program) or AMQP.port in candidate.ports:
        return True
    mounts = [mount for mount in candidate.mounts if not _CERTIFICATE_PATH.search(mount["target"])]
    return is_broker(candidate.replace_keys(volumes=mounts))


def _connect(service: Service, variables: Mapping[str, str], replicas: Mapping[str, Sequence[str]]) -> Service:
    """Return the service with the run's variables, and depending on replicas instead of services.

    The variables replace any of the same name, which would lead to another broker.
    """
    dependencies = {}
    for name, condition in service.settings.get("depends_on", {}).items():
        for replica in replicas.get(name, ()):
            dependencies[replica] = condition

    settings = dict(service.settings)
    settings["environment"] = {"PYTHONUNBUFFERED": "1", **settings.get("environment", {}), **variables}
    settings["depends_on"] = dependencies
    return replace(service, settings=settings)
