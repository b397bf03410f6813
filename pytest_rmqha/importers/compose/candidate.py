"""Gathers what a Compose service's definition, Dockerfile and files show about it, before its role is known."""

from __future__ import annotations

import itertools
import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import PurePosixPath
from typing import Any, NamedTuple

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.syntax import list_extra_hosts
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile
from pytest_rmqha.formats.shell.shell_syntax import strip_script_comments
from pytest_rmqha.importers.common.listing import is_file
from pytest_rmqha.importers.compose.images.dockerfile import BuildStage
from pytest_rmqha.importers.compose.members.mounts import is_within
from pytest_rmqha.importers.compose.members.service import copy_service, read_build, split_command
from pytest_rmqha.importers.compose.selection.files import INACTIVE, MISSING
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.topology import Pairs

_FILE_SUFFIXES = (".conf", ".config", ".cfg", ".json", ".sh", ".pem", ".crt", ".key", ".yaml", ".yml", ".ez")
"""The suffixes which show that a mount is meant to be a file, and not a folder that Docker would create."""
_WEB_CONTENT_FOLDERS = ("/usr/share", "/var/www")
_KEYS_OF_IMAGE = ("build", "command", "entrypoint", "user", "working_dir")
_OFFICIAL_HEALTH_CHECK = {"test": ["CMD", "rabbitmq-diagnostics", "-q", "ping"], "interval": "5s", "retries": 60}

_TOOL_NAME = re.compile(r"exporter|perf-?test|consumer|producer|publisher|client|admin|operator|scout")
"""Matches ``haproxy-exporter`` or ``rabbitmq-client``. Such an image is named after a program that it does not run."""
_TAGGED_IMAGE = re.compile(r"(?P<repository>.*):(?P<tag>[^/:]*)")
"""Matches ``rabbitmq:4.2``, but not ``registry:5000/rabbitmq``, where the colon precedes a port."""
_PORT_NUMBER = re.compile(r"\d{1,5}")
"""Matches the start of ``5672/tcp`` or of the range ``5672-5674``."""
_ECHO_COMMAND = re.compile(r"\becho\s[^;&|\n]*")
"""Matches ``echo starting rabbitmq-server``, which names a command without running it."""


class ImageName(NamedTuple):
    """The parts of an image's name. ``tag`` is empty if there is none."""

    repository: str
    tag: str

    @property
    def program(self) -> str:
        """Return the repository without registry and owner."""
        return posixpath.basename(self.repository)


@dataclass
class Candidate:
    """A service that may become a member of the stack. ``body`` is its definition in the ``project``."""

    name: str
    body: Mapping[str, Any]
    project: Mapping[str, Any]
    replaced_image: str = ""
    """The image in the user's files, if the official one stands in for it."""

    def replace_keys(self, **values: object) -> Candidate:
        """Return a copy whose definition has these values."""
        return replace(self, body={**self.body, **values})

    def replace_image(self, version: str) -> Candidate:
        """Return a broker that runs the official image of this version, without what relies on its former image."""
        body = {key: value for key, value in self.body.items() if key not in _KEYS_OF_IMAGE}
        body["image"] = f"rabbitmq:{version}-management"
        if "healthcheck" in body:  # other services may wait for it
            body["healthcheck"] = _OFFICIAL_HEALTH_CHECK
        former_image = str(self.body.get("image") or f"the image that is built from {self.image}")
        return replace(self, body=body, replaced_image=former_image)

    @cached_property
    def stage(self) -> BuildStage | None:
        """Return the build. An unreadable one is reported only if the service is copied."""
        try:
            return read_build(self.name, self.body, self.project)
        except UserInputError:
            return None

    @cached_property
    def files(self) -> tuple[ConfigFile, ...]:
        """Return the mounted and the built-in files. An error is reported only if the service is copied."""
        body = {**self.body, MISSING: []}  # a missing env file must not hide the other files
        try:
            return copy_service(self.name, body, self.project, Notes()).files
        except UserInputError:
            return ()

    @property
    def is_active(self) -> bool:
        return self.name not in self.project[INACTIVE]

    @property
    def image(self) -> str:
        """Return the image, or the base of the build."""
        if self.stage:
            return self.stage.build.base
        return str(self.body.get("image") or "")

    @property
    def program(self) -> str:
        """Return the image's name without registry, owner and tag."""
        return split_image(self.image).program

    @property
    def hostname(self) -> str:
        return str(self.body.get("hostname") or self.name)

    @property
    def environment(self) -> dict[str, str]:
        """Return the variables of the Dockerfile, except those that depend on its base, and of the service."""
        built_in = self.stage.environment if self.stage else {}
        variables = {name: value for name, value in built_in.items() if "${" not in value}
        variables.update(self.body.get("environment", {}))
        return variables

    @property
    def mounts(self) -> list[Mapping[str, Any]]:
        return list(self.body.get("volumes", ()))

    @property
    def targets(self) -> list[str]:
        """Return the paths that are mounted or copied, without reading anything."""
        targets = []
        for key in ("volumes", "configs", "secrets"):
            targets += [str(mount["target"]) for mount in self.body.get(key, ())]
        if self.stage:
            targets += [step.destination for step in self.stage.copies]
        return targets

    @property
    def missing_mounts(self) -> list[Mapping[str, Any]]:
        """Return the mounts of files that do not exist."""
        missing = []
        for mount in self.mounts:
            target = PurePosixPath(mount["target"])
            expects_file = target.suffix in _FILE_SUFFIXES or target.name in BROKER_TARGETS
            if mount.get("type") == "bind" and expects_file and not is_file(mount["source"]):
                missing.append(mount)
        return missing

    @property
    def ports(self) -> list[int]:
        """Return the container's published ports, then its exposed ones."""
        entries = [*self.body.get("ports", ()), *self.body.get("expose", ())]
        if self.stage:
            entries += self.stage.exposed_ports

        ports = []
        for entry in entries:
            if isinstance(entry, Mapping):
                entry = entry.get("target")
            container_port = str(entry).rpartition(":")[2]  # [ADDRESS:][HOST_PORT:]CONTAINER_PORT
            if number := _PORT_NUMBER.match(container_port):
                ports.append(int(number[0]))
        return ports

    @property
    def command_words(self) -> list[str]:
        """Return the entrypoint and the command, as far as the project sets them."""
        entrypoint = []
        command = []
        if "entrypoint" in self.body:  # this also discards the image's command
            entrypoint = split_command(self.name, self.body["entrypoint"])
        elif self.stage:
            entrypoint = self.stage.entrypoint
            command = self.stage.command
        if "command" in self.body:
            command = split_command(self.name, self.body["command"])
        return entrypoint + command

    @cached_property
    def start_script(self) -> str:
        """Return the start command and the scripts that it names, transitively, without comments."""
        words = self.command_words
        text = " ".join(strip_script_comments(word) for word in words)  # the word after "sh -c" is a script
        replaces_entrypoint_file = any(target.endswith("/docker-entrypoint.sh") for target in self.targets)
        if replaces_entrypoint_file and "entrypoint" not in self.body:
            text += " docker-entrypoint.sh"  # the base image runs it, although the project does not say so
        if not text:
            return ""

        possible_scripts = _drop_config_arguments(words)
        scripts = [file for file in self.files if file.is_script or file.target in possible_scripts]
        text = _append_called_scripts(text, scripts)
        if mentions(text, ["supervisord"]):
            programs = join_text(file for file in self.files if "[program:" in file.text)
            uncalled_scripts = [script for script in scripts if not mentions(text, [script.name])]
            text += "\n" + _append_called_scripts(programs, uncalled_scripts)
        return text

    @property
    def start_commands(self) -> str:
        """Return the start script without what it only prints."""
        return _ECHO_COMMAND.sub("", self.start_script)

    @property
    def build_steps(self) -> str:
        """Return the RUN commands of the Dockerfile."""
        return "\n".join(self.stage.run_commands) if self.stage else ""

    @property
    def scripts(self) -> str:
        """Return all that runs at the start and during the build."""
        return f"{self.start_script}\n{self.build_steps}"

    @property
    def aliases(self) -> tuple[str, ...]:
        """Return the names by which the engine's DNS knows the service."""
        names = [self.name, self.body.get("container_name")]
        if domain := self.body.get("domainname"):
            names.append(f"{self.hostname}.{domain}")
        for network in self.networks.values():
            names.extend(network.get("aliases") or ())
        names += self._list_link_aliases()
        return tuple(dict.fromkeys(str(name) for name in names if name))

    def _list_link_aliases(self) -> list[str]:
        """Return the names that other services give to this one, as in ``links: ["mq1:rabbit"]``."""
        aliases = []
        for other_body in self.project["services"].values():
            for link in other_body.get("links", ()):
                service, _, alias = str(link).partition(":")
                if service == self.name:
                    aliases.append(alias)
        return aliases

    @property
    def default_names(self) -> list[str]:
        """Return the names that the current Compose and its version 1 make up for the container."""
        project = self.project["name"]
        return [f"{project}-{self.name}-1", f"{project}_{self.name}_1"]

    @property
    def names(self) -> list[str]:
        """Return every name and address by which other files may refer to the service."""
        _, _, node_host = self.environment.get("RABBITMQ_NODENAME", "").partition("@")
        names = [self.hostname, node_host, *self.aliases, *self.default_names, *self.addresses.values()]
        return [name for name in names if name]

    @property
    def extra_hosts(self) -> Pairs:
        """Return (name, address) for the entries of ``extra_hosts``, except those for the engine's machine."""
        return tuple((name, address) for name, address in list_extra_hosts(self.body) if address != "host-gateway")

    @property
    def networks(self) -> dict[str, Any]:
        """Return the options of each network that the service names."""
        return dict(self.body.get("networks", {}))

    @property
    def network_sysctls(self) -> Pairs:
        sysctls = self.body.get("sysctls", {})
        return tuple((key, str(value)) for key, value in sysctls.items() if key.startswith("net."))

    @property
    def nofile(self) -> tuple[int, int] | None:
        """Return the soft and the hard limit of open files."""
        declared = self.body.get("ulimits", {}).get("nofile")
        if declared is None:
            return None
        try:
            if isinstance(declared, Mapping):
                return int(declared["soft"]), int(declared["hard"])
            return int(declared), int(declared)
        except (KeyError, TypeError, ValueError):
            what = f"ulimits.nofile of service {self.name}"
            raise UserInputError(what, "a malformed value", "a number, or 'soft' and 'hard'", "correct it") from None

    @property
    def replicas(self) -> str:
        """Return the number of replicas as it is written, which may be malformed."""
        if "scale" in self.body:
            return str(self.body["scale"])
        replicas = self.body.get("deploy", {}).get("replicas")
        return "1" if replicas is None else str(replicas)

    @property
    def addresses(self) -> dict[str, str]:
        """Return the stated address in each network."""
        networks = self.networks
        return {name: str(network["ipv4_address"]) for name, network in networks.items() if network.get("ipv4_address")}

    @property
    def configuration(self) -> str:
        """Return the text in which a proxy may name its servers."""
        files = [file for file in self.files if not is_within(file.target, _WEB_CONTENT_FOLDERS)]
        return "\n".join([*self.command_words, *self.environment.values(), self.build_steps, join_text(files)])

    @property
    def is_tool(self) -> bool:
        """Return whether the image is that of a client or a monitoring tool."""
        return _TOOL_NAME.search(self.program) is not None

    @property
    def is_haproxy(self) -> bool:
        has_image = "haproxy" in self.program and not self.is_tool
        is_installed = mentions(self.build_steps, ["haproxy"]) or self.image.startswith("rmqha/balancer")
        return has_image or is_installed or any(target.endswith("/haproxy.cfg") for target in self.targets)


def _drop_config_arguments(words: list[str]) -> list[str]:
    """Return a command's words without those after ``-f``: in ``haproxy -f /lb.cfg``, the file is not a script."""
    return [word for previous, word in itertools.pairwise(["", *words]) if previous != "-f"]


def _append_called_scripts(text: str, scripts: list[ConfigFile]) -> str:
    """Append the scripts that the text names, then those that they name, and so on."""
    while True:
        called = [script for script in scripts if mentions(text, [script.name])]
        if not called:
            return text
        text += "\n" + join_text(called)
        scripts = [script for script in scripts if script not in called]


def list_candidates(project: Mapping[str, Any]) -> list[Candidate]:
    """Return the services that Compose would start."""
    return [Candidate(name, body, project) for name, body in project["services"].items()]


def list_inactive(project: Mapping[str, Any]) -> list[Candidate]:
    """Return the services of the profiles that are not active."""
    return [Candidate(name, body, project) for name, body in project[INACTIVE].items()]


def join_names(services: Iterable[Candidate]) -> str:
    return ", ".join(service.name for service in services)


def split_image(image: str) -> ImageName:
    """Split ``REPOSITORY[:TAG][@DIGEST]``, and drop the digest."""
    name = image.partition("@")[0]
    if match := _TAGGED_IMAGE.fullmatch(name):
        return ImageName(match["repository"], match["tag"])
    return ImageName(name, "")


def mentions(text: str, words: Iterable[object]) -> bool:
    """Return whether the text contains any of the words as a whole word."""
    for word in words:
        whole_word = rf"(?<![\w-]){re.escape(str(word))}(?![\w-])"  # mq1 in "mq1:5672", but not in "mq1-old"
        if re.search(whole_word, text):
            return True
    return False


def join_text(files: Iterable[ConfigFile]) -> str:
    """Return the text of the files, without comments."""
    return "\n".join(strip_script_comments(file.text) for file in files)
