"""Infers which services of a Compose project are brokers, proxies and keepalived, and which are unrelated."""

from __future__ import annotations

import contextlib
import itertools
import os
import posixpath
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.config.compose.container_settings import read_container_settings
from pytest_rmqha.config.deployment.compose.dockerfile import BuildStage
from pytest_rmqha.config.deployment.compose.files import INACTIVE, MISSING
from pytest_rmqha.config.deployment.compose.mounts import is_within
from pytest_rmqha.config.deployment.compose.service import copy_service, read_build, split_command
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError

BROKER, PROXY, IGNORE = "broker", "proxy", "ignore"
LABELS = {"broker": BROKER, "balancer": PROXY, "proxy": PROXY, "client": IGNORE, "toxiproxy": IGNORE, "ignore": IGNORE}
FILE_SUFFIXES = (".conf", ".config", ".cfg", ".json", ".sh", ".pem", ".crt", ".key", ".yaml", ".yml", ".ez")
_TOOL = re.compile(r"exporter|perf-?test|consumer|producer|publisher|client|admin|operator|scout")
_PROXY = re.compile(r"nginx|openresty|envoy|traefik|caddy|socat|proxy|balancer|gobetween")
_JOB = re.compile(
    r"(?<![\w-])(?:rabbitmq(?:ctl|admin|-diagnostics|-plugins|-queues)|curl|wget|sleep|tail|chown)(?![\w-])"
)
_SERVER = re.compile(r"rabbitmq-server|docker-entrypoint\.sh(?! +rabbitmq(?:ctl|admin))|supervisord")
_BROKER_PATHS = ("/etc/rabbitmq", "/var/lib/rabbitmq")


@dataclass
class Candidate:
    """A service of the project, with what its image and its files show about it."""

    name: str
    body: Mapping[str, Any]
    project: Mapping[str, Any]

    @cached_property
    def stage(self) -> BuildStage | None:
        """Return the build. An unreadable one is reported only if the service is copied."""
        with contextlib.suppress(UserInputError):
            return read_build(self.name, self.body, self.project)
        return None

    @cached_property
    def files(self) -> tuple[ConfigFile, ...]:
        with contextlib.suppress(UserInputError):
            return copy_service(self.name, {**self.body, MISSING: []}, self.project, Notes()).files
        return ()

    @property
    def image(self) -> str:
        """Return the image, or the base of the build."""
        return self.stage.build.base if self.stage else str(self.body.get("image") or "")

    @property
    def program(self) -> str:
        """Return the image's name without registry, owner and tag."""
        return posixpath.basename(split_image(self.image)[0])

    @property
    def hostname(self) -> str:
        return str(self.body.get("hostname") or self.name)

    @property
    def environment(self) -> dict[str, str]:
        """Return the variables of the Dockerfile, except those that depend on its base, and of the service."""
        built = self.stage.environment if self.stage else {}
        return {**{key: text for key, text in built.items() if "${" not in text}, **self.body.get("environment", {})}

    @property
    def build_steps(self) -> str:
        return "\n".join(self.stage.runs) if self.stage else ""

    @property
    def targets(self) -> list[str]:
        """Return the paths that are mounted or copied, without reading anything."""
        mounts = (str(one["target"]) for key in ("volumes", "configs", "secrets") for one in self.body.get(key, ()))
        return [*mounts, *(target for _, target in (self.stage.copies if self.stage else ()))]

    @property
    def missing_mounts(self) -> list[Mapping[str, Any]]:
        """Return the mounts of files that do not exist."""
        binds = (
            (one, PurePosixPath(one["target"])) for one in self.body.get("volumes", ()) if one.get("type") == "bind"
        )
        files = (one for one, target in binds if target.suffix in FILE_SUFFIXES or target.name in BROKER_TARGETS)
        return [one for one in files if not os.path.isfile(one["source"])]  # noqa: PTH113 - never raises

    @property
    def ports(self) -> list[int]:
        """Return the container's published ports, then its exposed ones."""
        declared = (
            *self.body.get("ports", ()),
            *self.body.get("expose", ()),
            *(self.stage.exposed if self.stage else ()),
        )
        texts = (str(one.get("target") if isinstance(one, Mapping) else one).rpartition(":")[2] for one in declared)
        return [int(found[0]) for text in texts if (found := re.match(r"\d{1,5}", text))]

    @property
    def words(self) -> list[str]:
        """Return the entrypoint and the command, as far as the project sets them."""
        own = {key: split_command(self.name, self.body[key]) for key in ("entrypoint", "command") if key in self.body}
        built = self.stage if "entrypoint" not in own else None
        return [
            *(built.entrypoint if built else own.get("entrypoint", ())),
            *own.get("command", built.command if built else ()),
        ]

    @cached_property
    def start_script(self) -> str:
        """Return the start command and the scripts that it names, transitively, without comments."""
        text = " ".join(self.words)
        replaces_default = any(target.endswith("/docker-entrypoint.sh") for target in self.targets)
        text += " docker-entrypoint.sh" if replaces_default and "entrypoint" not in self.body else ""
        run = [word for before, word in itertools.pairwise(["", *self.words]) if before != "-f"]
        unread = [file for file in self.files if file.is_script or file.target in run] if text else []
        while named := [file for file in unread if mentions(text, [file.name])]:
            unread = [file for file in unread if file not in named]
            text += "\n" + join_text(named)
        return text

    @property
    def aliases(self) -> tuple[str, ...]:
        """Return the names by which the engine's DNS knows the service."""
        links = (str(link).partition(":") for one in self.project["services"].values() for link in one.get("links", ()))
        names = (
            self.name,
            self.body.get("container_name"),
            self.body.get("domainname") and f"{self.hostname}.{self.body['domainname']}",
            *(alias for network in self.body.get("networks", {}).values() for alias in network.get("aliases") or ()),
            *(alias for service, _, alias in links if service == self.name),
        )
        return tuple(dict.fromkeys(str(name) for name in names if name))

    @property
    def default_names(self) -> list[str]:
        """Return the names that Compose makes up for the container."""
        return [sign.join([str(self.project["name"]), self.name, "1"]) for sign in "-_"]

    @property
    def names(self) -> list[str]:
        """Return every name and address by which other files may refer to the service."""
        node = self.environment.get("RABBITMQ_NODENAME", "").partition("@")[2]
        return list(filter(None, (self.hostname, node, *self.aliases, *self.default_names, *self.addresses.values())))

    @property
    def extra_hosts(self) -> Sequence[tuple[str, str]]:
        return read_container_settings({"services": {self.name: self.body}}, self.name)[2]

    @property
    def replicas(self) -> str:
        return str(self.body.get("scale", self.body.get("deploy", {}).get("replicas", 1)))

    @property
    def addresses(self) -> dict[str, str]:
        """Return the stated address in each network."""
        networks = self.body.get("networks", {})
        return {name: str(one["ipv4_address"]) for name, one in networks.items() if one.get("ipv4_address")}

    @property
    def configuration(self) -> str:
        """Return the text in which a proxy may name its servers."""
        files = (file for file in self.files if not is_within(file.target, ("/usr/share", "/var/www")))
        return "\n".join([*self.words, *self.environment.values(), self.build_steps, join_text(files)])

    @property
    def is_haproxy(self) -> bool:
        is_image = "haproxy" in self.program and not _TOOL.search(self.program)
        is_installed = mentions(self.build_steps, ["haproxy"]) or self.image.startswith("rmqha/balancer")
        return is_image or is_installed or any(target.endswith("/haproxy.cfg") for target in self.targets)


def list_candidates(project: Mapping[str, Any]) -> list[Candidate]:
    return [Candidate(name, body, project) for name, body in project["services"].items()]


def list_inactive(project: Mapping[str, Any]) -> list[Candidate]:
    """Return the services of the profiles that are not active."""
    return [Candidate(name, body, project) for name, body in project[INACTIVE].items()]


def find_brokers(candidates: Sequence[Candidate], roles: Mapping[str, str]) -> list[Candidate]:
    stated = ((one, read_stated_role(one, roles)) for one in candidates)
    return [one for one, role in stated if role == BROKER or (not role and is_broker(one))]


def split_image(image: str) -> tuple[str, str]:
    """Return an image's repository and its tag, which is empty if there is none."""
    name = image.partition("@")[0]
    found = re.fullmatch(r"(.*):([^/:]*)", name)
    return (found[1], found[2]) if found else (name, "")


def mentions(text: str, words: Iterable[object]) -> bool:
    return any(re.search(rf"(?<![\w-]){re.escape(str(word))}(?![\w-])", text) for word in words)


def join_text(files: Iterable[ConfigFile]) -> str:
    """Return the lines of the files that are not comments."""
    return "\n".join(line for file in files for line in file.lines if not line.lstrip().startswith("#"))


def rename_files(service: Service, names: Mapping[str, str], unused: Iterable[str] = ()) -> Service:
    """Give the files at these targets the standard names that the parsers look for.

    Any other file with such a name, or with an ``unused`` one, is named after its target, so that it is not parsed.
    """
    taken = {*unused, *(names[file.target] for file in service.files if file.target in names)}
    files = (
        replace(one, name=names.get(one.target, one.target if one.name in taken else one.name)) for one in service.files
    )
    return replace(service, files=tuple(files))


def find_local_build(one: Candidate, dockerfiles: Sequence[Path]) -> dict[str, str] | None:
    """Return the build of an image that is in no registry, such as ``our-haproxy``, if one Dockerfile fits it."""
    program = re.search("haproxy|nginx", one.program) or re.search("rabbit", one.program)
    if one.stage or "/" in one.image or not program or one.program in ("haproxy", "nginx", "rabbitmq"):
        return None
    builds = ({"context": str(path.parent)} for path in dockerfiles)
    found = [build for build in builds if program[0] in replace(one, body={"build": build}).program]
    return found[0] if len(found) == 1 else None


def read_stated_role(one: Candidate, roles: Mapping[str, str]) -> str:
    """Return the role that rmqha.yaml or a label states, if any."""
    label = one.body.get("labels", {}).get("rmqha.role")
    if one.name not in roles and label is not None and str(label) not in LABELS:
        raise UserInputError(f"label rmqha.role of service {one.name}", label, ", ".join(LABELS), "correct the label")
    return roles.get(one.name) or LABELS.get(str(label), "")


def is_broker(one: Candidate) -> bool:
    """Return whether the service runs a RabbitMQ server, as opposed to a client or a job that uses its image."""
    if _TOOL.search(one.program) or one.is_haproxy:
        return False
    has_paths = any(is_within(target, _BROKER_PATHS) for target in one.targets)
    has_signs = {
        "RABBITMQ_ERLANG_COOKIE",
        "RABBITMQ_NODENAME",
        "ERLANG_COOKIE",
        "CLUSTER_WITH",
    } & one.environment.keys()
    is_named = "rabbit" in one.image and (has_signs or {5672, 15672} & {*one.ports} or "management" in one.image)
    is_image = one.program == "rabbitmq" or one.image.startswith("rmqha/broker") or is_named
    if not (is_image or has_paths or "rabbitmq-server" in one.build_steps):
        return False
    script = re.sub(r"\becho\s[^;&|\n]*", "", one.start_script)
    # A service that publishes a broker's port, or joins its own node, is a broker even if its command is wrong.
    joins_itself = (
        "hostname" in one.body and "rabbitmqctl join_cluster" in script and not mentions(script, ["-n", "--node"])
    )
    is_meant = joins_itself or re.search(r"\b1?5672\b", str(one.body.get("ports")))
    return not _JOB.search(script) or bool(_SERVER.search(script) or is_meant)


def is_proxy(one: Candidate, brokers: Sequence[Candidate], ports: Collection[int]) -> bool:
    """Return whether the service is a proxy for the brokers' AMQP ``ports``."""
    if one.is_haproxy:
        return mentions(one.configuration, ports) or not {*one.ports}.isdisjoint(ports) or not one.files
    is_known = _PROXY.search(one.program) or mentions(one.build_steps, ["nginx"])
    is_known = is_known and not _TOOL.search(one.program)
    if not is_known:
        return False
    is_unread = any(mount["target"].endswith("/nginx.conf") for mount in one.missing_mounts)
    is_stream = re.search(r"\bstream\s*\{", one.configuration)
    return is_unread or (mentions(one.configuration, ports) and bool(is_stream or names_a_broker(one, brokers)))


def names_a_broker(proxy: Candidate, brokers: Sequence[Candidate]) -> bool:
    names = [name for one in brokers for name in (one.hostname, *one.aliases, *one.addresses.values())]
    return mentions(proxy.configuration, names)


def is_keepalived(one: Candidate) -> bool:
    is_installed = "keepalived" in one.program or mentions(one.build_steps, ["keepalived"])
    return is_installed or any("keepalived" in target for target in one.targets)
