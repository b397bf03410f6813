"""Drafts a Compose file that amends a project for the test only, so that the user's own files stay as they are."""

from __future__ import annotations

import itertools
import json
import os
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.base.text.advice import Correction, Draft, NewFile, Step
from pytest_rmqha.formats.compose.syntax import load_file
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.importers.common.discovery import strip_domain
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.selection.files import FILES_READ

RESET = "!reset null"
"""The value with which a later Compose file removes a key."""
Services = dict[str, dict[str, str]]


@dataclass
class Overlay:
    """The file ``rmqha.TOPIC.yaml`` beside the project's first file. Values are YAML text, because they have tags."""

    context: ImportContext
    topic: str
    _values_by_service: Services = field(default_factory=dict)
    _earlier_layers: list[Services] = field(default_factory=list)
    """``extends`` sees only one file, so the copy of a service that several files define needs as many overlays."""
    _further_steps: list[Step] = field(default_factory=list)

    def amend(self, service: str, **values: str) -> None:
        self._values_by_service.setdefault(service, {}).update(values)

    def rename_host(self, service: Candidate, hostname: str) -> None:
        """Give the service another host name, also in its node name."""
        self._name_host(service.name, service, hostname)

    def add_alias(self, service: Candidate, alias: str) -> None:
        networks = service.body.get("networks") or ["default"]
        entries = ", ".join(f"{network}: {{aliases: [{alias}]}}" for network in networks)
        self.amend(service.name, networks=f"{{{entries}}}")

    def add_copy(self, model: Candidate, hostname: str) -> str:
        """Add a service like the model with another host name, and return its name."""
        name = strip_domain(hostname)
        if name in self.context.project["services"]:
            name = f"{model.name}-{name}"
        *earlier_files, last_file = self._find_definitions(model)
        for index, file in enumerate(earlier_files):
            if index == len(self._earlier_layers):
                self._earlier_layers.append({})
            self._earlier_layers[index][name] = {"extends": self._format_extends(file, model)}
        self.amend(name, extends=self._format_extends(last_file, model))
        self._name_host(name, model, hostname)
        if "container_name" in model.body:
            self.amend(name, container_name=RESET)
        if model.addresses:
            self.amend(name, networks=f"!override [{', '.join(model.body['networks'])}]")
        return name

    def mount_new_file(self, services: Sequence[Candidate], name: str, text: str, target: str) -> None:
        self._further_steps.append(NewFile(self._format_path(self._folder / name), text))
        for service in services:
            self.amend(service.name, volumes=f"[./{name}:{target}]")

    def add_servers(self, proxies: Sequence[Candidate], model: Candidate, hosts: Sequence[str]) -> None:
        """Give each HAProxy that knows only the model a copy of its file, with a server for each of its copies."""
        for proxy in proxies:
            for file in proxy.files:
                if proxy.is_haproxy and file.target.endswith(".cfg") and file.origin.is_file():
                    self._add_servers_to_file(proxy, file, model, hosts)

    def list_steps(self) -> list[Step]:
        layers = [*self._earlier_layers, self._values_by_service]
        paths = self._list_free_paths()
        new_files = [NewFile(self._format_path(next(paths)), _format_services(layer)) for layer in layers]
        names = [self._format_path(file) for file in self.context.compose_files]
        names += [new_file.file for new_file in new_files]
        return [*new_files, *self._further_steps, Draft({"compose": names})]

    @property
    def _folder(self) -> Path:
        return self.context.compose_files[0].parent

    def _list_free_paths(self) -> Iterator[Path]:
        """Return the possible paths of overlays. One from earlier advice may be part of the project."""
        suffixes = itertools.chain([""], (f"-{number}" for number in itertools.count(2)))
        paths = (self._folder / f"rmqha.{self.topic}{suffix}.yaml" for suffix in suffixes)
        return (path for path in paths if not path.exists())

    def _format_path(self, path: Path) -> str:
        return os.path.relpath(path, self.context.folder)

    def _find_definitions(self, service: Candidate) -> list[Path]:
        """Return the project's files that define the service, or else the included one that does."""
        own_files = [file for file in self.context.compose_files if _defines(file, service)]
        all_files = [Path(name) for name in service.project[FILES_READ]]
        return own_files or [file for file in all_files if _defines(file, service)][:1] or all_files[:1]

    def _format_extends(self, file: Path, model: Candidate) -> str:
        name = json.dumps(os.path.relpath(file, self._folder), ensure_ascii=False)
        return f"{{file: {name}, service: {model.name}}}"

    def _name_host(self, service: str, model: Candidate, hostname: str) -> None:
        self.amend(service, hostname=hostname)
        node, at_sign, _ = model.environment.get("RABBITMQ_NODENAME", "").partition("@")
        if at_sign:
            self.amend(service, environment=f"{{RABBITMQ_NODENAME: {node}@{hostname}}}")

    def _add_servers_to_file(self, proxy: Candidate, file: ConfigFile, model: Candidate, hosts: Sequence[str]) -> None:
        name = f"rmqha.{proxy.name}.{file.origin.name}"
        copy = self._format_path(self._folder / name)
        # From the last line upwards, so that each edit leaves the numbers of the remaining ones valid.
        replacements = sorted(_list_server_replacements(proxy, file, model, hosts), reverse=True)
        original = self._format_path(file.origin)
        for line, old, new in replacements:
            is_first = line == replacements[0][0]
            self._further_steps.append(Correction(copy, line, old, new, copy_of=original if is_first else ""))
        if replacements:
            self.amend(proxy.name, volumes=f"[./{name}:{file.target}]")


def _list_server_replacements(
    proxy: Candidate, file: ConfigFile, model: Candidate, hosts: Sequence[str]
) -> Iterator[tuple[int, str, str]]:
    """Yield the line, the start of a server that names the model, and the servers that take its place."""
    model_names = {*model.names, f"tasks.{model.name}"}
    for section in read_sections(file, proxy.environment):
        named_hosts = {server.address.partition(":")[0] for server in section.servers}
        for server in section.servers:
            host, colon, port = server.address.partition(":")
            if host not in model_names:
                continue
            old = file.lines[server.line - 1].strip()
            options = server.words[server.words.index(server.address, 2) + 1 :]
            missing_hosts = [other for other in hosts if other not in named_hosts]
            lines = [old] if server.words[0] == "server" else [" ".join(["server", host, server.address, *options])]
            for other in missing_hosts:
                lines.append(" ".join(["server", other, f"{other}{colon}{port}", *options]))
            if missing_hosts:
                yield server.line, old, "\n".join(lines)


def _defines(file: Path, service: Candidate) -> bool:
    config, _ = load_file(file)
    return service.name in (config.get("services") or {})


def _format_services(services: Services) -> str:
    lines = ["services:"]
    for service, values in services.items():
        lines.append(f"  {service}:")
        lines += [f"    {key}: {value}" for key, value in values.items()]
    return "\n".join(lines) + "\n"
