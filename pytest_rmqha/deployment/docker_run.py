"""Drafts the Compose file that equals the ``docker run`` lines of a script, a makefile or a README.

The draft is only advice. It is left out unless every line that starts a broker or a proxy is understood completely.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.base.advice import Advice, Draft, NewFile, advise
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.deployment.listing import read_head
from pytest_rmqha.deployment.scripts import is_literal, list_commands

COMPOSE_FILE = "rmqha.containers.yaml"
ENGINES = ("docker", "podman")
CERTIFICATE_SUFFIXES = (".pem", ".crt", ".key")
MAX_DRAFTS = 3
_KEY_BY_OPTION = {
    "--name": "container_name",
    "--hostname": "hostname",
    "-h": "hostname",
    "--env": "environment",
    "-e": "environment",
    "--env-file": "env_file",
    "--volume": "volumes",
    "-v": "volumes",
    "--publish": "ports",
    "-p": "ports",
    "--link": "links",
    "--add-host": "extra_hosts",
    "--entrypoint": "entrypoint",
    "--restart": "restart",
    "--user": "user",
    "-u": "user",
    "--memory": "mem_limit",
    "-m": "mem_limit",
    "--cap-add": "cap_add",
}
_LIST_KEYS = ("environment", "env_file", "volumes", "ports", "links", "extra_hosts", "cap_add")
_NETWORK_OPTIONS = ("--network", "--net")
_OPTIONS_WITHOUT_EFFECT = ("--label", "-l", "--log-driver", "--log-opt", "--expose", "--cpus", "--platform")
_FLAG = re.compile(r"-[ditP]+|--(?:detach|rm|tty|interactive|init|privileged|publish-all)(?:=true)?")
"""Matches ``-dit`` or ``--rm``, which take no value and change nothing that a run tests."""
_MEMBER = re.compile(r"rabbit|haproxy|nginx|keepalived", re.IGNORECASE)
_CONFIDENTIAL_VARIABLE = re.compile(r"(?P<name>\w*(?:PASS|COOKIE|SECRET|TOKEN)\w*|\w*PWD?)=.*")
"""Matches ``RABBITMQ_ERLANG_COOKIE=abc``. The draft leaves out the value, and the run then generates a cookie."""
_COOKIE_ARGUMENT = re.compile(r"-setcookie\s+\S+")
_WRITES_COOKIE = re.compile(r"(?:>|\btee\b).*\.erlang\.cookie")
"""Matches ``echo SECRET > .erlang.cookie``, which a draft would show."""
_WRITES_SETTINGS = re.compile(r"(?:>|\bsed\b|\btee\b|\bcp\b).*/etc/(?:rabbitmq|haproxy)")
"""Matches ``echo heartbeat = 5 >> /etc/rabbitmq/rabbitmq.conf``, whose result no Compose file states."""


class _NotUnderstood(Exception):
    """The script does something to a broker or a proxy that the draft would lack."""


def advise_compose_files(folder: Path, files: Mapping[str, Path]) -> list[Advice]:
    """Return a draft for each file whose ``docker run`` lines start several brokers."""
    alternatives = []
    for name, path in sorted(files.items(), key=lambda entry: entry[1].suffix == ".md"):  # scripts first
        script = _Script(folder, path)
        try:
            services = script.read_services()
        except _NotUnderstood:
            continue
        brokers = [body for body in services.values() if "rabbit" in str(body.get("image") or body.get("build"))]
        if len(brokers) > 1 and _are_alike(brokers, has_variants=script.has_variants):
            text = yaml.safe_dump({"services": services}, sort_keys=False, width=1000)
            if clean(text) != text:  # the user would copy a draft that masking has damaged
                continue
            when = f"to test the containers that {name} starts"
            if script.has_variants:
                when += ", each with the last of its commands"
            alternatives.append(advise(NewFile(COMPOSE_FILE, text), Draft({"compose": [COMPOSE_FILE]}), when=when))
    return alternatives[:MAX_DRAFTS]


def _are_alike(brokers: Sequence[Mapping[str, Any]], *, has_variants: bool) -> bool:
    """Return whether the brokers can be one cluster. A README may also show a single broker, without a cookie."""
    traits = {(body.get("image"), "cookie" in str(body).lower()) for body in brokers}
    mount_counts = {len(body.get("volumes", ())) for body in brokers}
    is_of_one_variant = not has_variants or len(mount_counts) == 1
    return len(traits) == 1 and is_of_one_variant


@dataclass
class _Script:
    """Collects the services from the commands of one file."""

    folder: Path
    path: Path
    services: dict[str, dict[str, Any]] = field(default_factory=dict)
    context_by_image: dict[str, str] = field(default_factory=dict)
    has_variants: bool = False
    """Whether a README starts a container in several ways. A tutorial ends with its most complete one."""

    def read_services(self) -> dict[str, dict[str, Any]]:
        for command, *arguments in self._list_engine_commands():
            if command == "build":
                self._read_build(arguments)
            elif command in ("run", "create") and _MEMBER.search(" ".join(arguments)):
                self._read_run(arguments)
            elif command == "cp":
                self._read_copy(arguments)
            elif command == "exec" and _WRITES_SETTINGS.search(" ".join(arguments)):
                raise _NotUnderstood
        return self.services

    def _list_engine_commands(self) -> Iterator[list[str]]:
        if " run " not in read_head(self.path):
            return
        for program, *words in list_commands(self.path):
            arguments = words[1:] if words[:1] in (["container"], ["image"]) else words
            if program in ENGINES and arguments:
                yield arguments

    def _read_build(self, arguments: Sequence[str]) -> None:
        match arguments:
            case ["-t" | "--tag", image, context] | [context, "-t" | "--tag", image]:
                self.context_by_image[image] = self._locate(context)

    def _read_run(self, arguments: Sequence[str]) -> None:
        body: dict[str, Any] = {}
        words = list(arguments)
        while words and words[0].startswith("-"):
            word = words.pop(0)
            if _FLAG.fullmatch(word):
                continue
            option, has_value, value = word.partition("=")
            if not has_value and words:
                value = words.pop(0)
            self._read_option(body, option, value)
        if not words or not all(is_literal(word) for word in words):
            raise _NotUnderstood

        image, *command = words
        name = body.pop("container_name", "") or body.get("hostname")
        is_built = image in self.context_by_image
        if not is_built and not _MEMBER.search(image):  # a client
            return
        if not name:
            raise _NotUnderstood
        body = {"build": self.context_by_image[image], **body} if is_built else {"image": image, **body}
        if _WRITES_COOKIE.search(" ".join(command)):
            raise _NotUnderstood
        if command:
            body["command"] = command
        self._add_service(name, body)

    def _add_service(self, name: str, body: dict[str, Any]) -> None:
        if self.services.setdefault(name, body) == body:
            return
        if self.path.suffix != ".md":  # a script may choose among them
            raise _NotUnderstood
        self.services[name] = body
        self.has_variants = True

    def _read_option(self, body: dict[str, Any], option: str, value: str) -> None:
        is_shared_network = option in _NETWORK_OPTIONS and value != "host" and not value.startswith("container:")
        if is_shared_network or option in _OPTIONS_WITHOUT_EFFECT:
            return
        key = _KEY_BY_OPTION.get(option)
        if key == "ports":  # no port is published during a run
            value = value.rpartition(":")[2]
        if key == "environment" and (variable := _CONFIDENTIAL_VARIABLE.fullmatch(value)):
            value = variable["name"]
        elif key == "environment" and _COOKIE_ARGUMENT.search(value):
            value = _COOKIE_ARGUMENT.sub("", value)
            body.setdefault(key, []).append("RABBITMQ_ERLANG_COOKIE")
        if key is None or not is_literal(value):
            raise _NotUnderstood

        if key == "volumes" and value.startswith("."):
            source, _, target = value.partition(":")
            value = f"{self._locate(source)}:{target}"
        elif key == "env_file":
            value = self._locate(value)
        if key in _LIST_KEYS:
            body.setdefault(key, []).append(value)
        else:
            body[key] = value

    def _read_copy(self, arguments: Sequence[str]) -> None:
        """Mount a file that is copied into a container."""
        container, is_into_container, target = arguments[-1].partition(":") if arguments else ("", "", "")
        if not is_into_container:
            return
        if len(arguments) != 2 or not all(is_literal(word) for word in arguments):
            raise _NotUnderstood
        source = self._locate(arguments[0])
        is_missing_certificate = source.endswith(CERTIFICATE_SUFFIXES) and not (self.folder / source).exists()
        if container not in self.services or is_missing_certificate:  # the run generates certificates
            return
        if target.endswith(("/", "/etc/rabbitmq")):
            target = f"{target.rstrip('/')}/{Path(source).name}"
        self.services[container].setdefault("volumes", []).append(f"{source}:{target}")

    def _locate(self, name: str) -> str:
        """Return a path of the script as one of the draft. The script runs in its own folder, or else at the top."""
        path = self.path.parent / name
        if not os.path.lexists(path) and os.path.lexists(self.folder / name):
            path = self.folder / name
        return f"./{os.path.relpath(path, self.folder)}"
