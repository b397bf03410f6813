"""Finds the Compose project in a folder, and imports its brokers and proxies as a deployment."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.config.compose.container_settings import ENGINE_SOCKETS
from pytest_rmqha.config.compose.env_files import load_variables
from pytest_rmqha.config.compose.reader import read_nofile
from pytest_rmqha.config.deployment import compose_brokers as brokers_of
from pytest_rmqha.config.deployment import compose_proxies as proxies_of
from pytest_rmqha.config.deployment import compose_roles as roles
from pytest_rmqha.config.deployment.compose_files import (
    FOLDER,
    MAX_BYTES,
    STANDARD_NAMES,
    UNSET,
    add_override_file,
    load_file,
    read_project,
)
from pytest_rmqha.config.deployment.compose_mounts import Notes
from pytest_rmqha.config.deployment.compose_network import plan_network, reject_replicas
from pytest_rmqha.config.deployment.compose_roles import BROKER, PROXY, Candidate
from pytest_rmqha.config.deployment.compose_service import copy_service
from pytest_rmqha.config.deployment.dockerfile import replace_base
from pytest_rmqha.config.deployment.model import Deployment, Service
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, Export, MemberFiles, convert_to_utf8, read_file
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import AMQP, HAPROXY, BalancerSpec, BrokerSpec, Topology

MAX_DEPTH, MAX_ENTRIES = 3, 20_000
SKIPPED_FOLDERS = ("node_modules", "vendor", "venv", "mnesia")
FILE_SUFFIXES = (".conf", ".config", ".cfg", ".json", ".sh", ".pem", ".crt", ".key", ".yaml", ".yml", ".ez")
SETUP_NOT_RUN = "not run, so any policies, definitions and cluster joins made there are missing from the test."
_SETUP = re.compile(
    r"join_cluster|set_policy|import_definitions|api/(?:policies|definitions)|rabbitmqadmin.*(?:import|policy)"
)


def find_compose_files(folder: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the files of the folder's Compose project in merge order, or nothing if it has none with RabbitMQ."""
    if overrides.compose:
        return tuple(folder / name for name in overrides.compose)
    if standard := next((folder / name for name in STANDARD_NAMES if (folder / name).is_file()), None):
        listed = load_variables(standard, {}, folder).get("COMPOSE_FILE")
        files = tuple(folder / name for name in re.split("[:;]", listed)) if listed else add_override_file(standard)
        if _has_broker(files, overrides):
            return files
    others = (path for path in _walk(folder) if path.suffix in (".yml", ".yaml") and ".override." not in path.name)
    projects = (add_override_file(path) for path in others if path != standard and _is_compose_file(path))
    found = [files for files in projects if _has_broker(files, overrides)]
    if len(found) > 1:
        names = [str(files[0].relative_to(folder)) for files in found]
        remedy = f"name the files in merge order in {FILE_NAME}, for example 'compose: [{names[0]}]'"
        raise UserInputError(f"Compose files with RabbitMQ in {folder}", ", ".join(names), "one project", remedy)
    return found[0] if found else ()


def _walk(folder: Path) -> Iterator[Path]:
    """Yield the small files near the top of the folder."""
    budget = MAX_ENTRIES
    for place, folders, names in os.walk(folder):
        is_deep = len(Path(place).relative_to(folder).parts) >= MAX_DEPTH
        folders[:] = sorted(one for one in folders if not is_deep and one[0] != "." and one not in SKIPPED_FOLDERS)
        if (budget := budget - len(names) - 1) < 0:
            return
        paths = (Path(place, name) for name in sorted(names))
        yield from (
            path for path in paths if os.access(path, os.R_OK) and path.is_file() and path.stat().st_size <= MAX_BYTES
        )


def _read_text(path: Path) -> str:
    return convert_to_utf8(path.read_bytes()).decode(errors="replace")


def _is_compose_file(path: Path) -> bool:
    try:
        config = load_file(path)[0]
    except UserInputError:
        return "compose" in path.name and "{%" not in _read_text(path)
    is_named = "compose" in path.name or re.search(r"^(?:services|include):", _read_text(path), re.MULTILINE)
    return bool(is_named) and (isinstance(config.get("services"), dict) or "include" in config)


def _has_broker(files: Sequence[Path], overrides: Overrides) -> bool:
    """Return whether the project has a broker. One that cannot be read counts if it mentions RabbitMQ."""
    try:
        return bool(_find_brokers(_list_candidates(read_project(files, strict=False)), overrides))
    except UserInputError:
        return any(not os.access(file, os.R_OK) or "rabbit" in _read_text(file).lower() for file in files)


def _list_candidates(project: Mapping[str, Any]) -> list[Candidate]:
    return [Candidate(name, body, project) for name, body in project["services"].items()]


def _find_brokers(candidates: Sequence[Candidate], overrides: Overrides) -> list[Candidate]:
    stated = ((one, roles.read_stated_role(one, overrides.roles)) for one in candidates)
    return [one for one, role in stated if role == BROKER or (not role and roles.is_broker(one))]


def import_compose(folder: Path, files: Sequence[Path], overrides: Overrides) -> Deployment:
    """Return the private copy of the project's brokers and proxies. Raise UserInputError with all problems."""
    project = {**read_project(files, strict=False), FOLDER: os.path.normpath(folder.absolute())}
    return _Importer(folder, project, overrides).run()


class _Importer:
    def __init__(self, folder: Path, project: Mapping[str, Any], overrides: Overrides) -> None:
        self.folder, self.project, self.overrides = folder, project, overrides
        self.notes, self.problems = Notes(), Problems()
        self.paths = list(_walk(Path(project[FOLDER])))
        self.candidates = [self._add_local_build(one) for one in _list_candidates(project)]
        self.services: dict[str, Service] = {}
        self.programs: dict[str, str] = {}
        self.sidecars: list[str] = []

    def run(self) -> Deployment:
        notes, overrides, services = self.notes, self.overrides, self.services
        brokers = self._select_brokers()
        image = version = joined_by = proxy_image = ""
        of_image = Notes()
        with self.problems.collecting():
            image, version = brokers_of.choose_image(brokers, overrides.version, of_image)
        for one in brokers:
            with self.problems.collecting():
                self._add_broker(one, image, len(brokers))
        with self.problems.collecting():
            joined_by = brokers_of.find_join_method([one for one in brokers if one.name in services], services, notes)
        proxies = self._add_proxies(brokers)
        members = [*brokers, *proxies]
        with self.problems.collecting():
            proxy_image = proxies_of.choose_proxy_image({one.name: services[one.name] for one in proxies})
        with self.problems.collecting():
            vip, instances = proxies_of.find_vip(proxies, services, overrides.vip)
            network = plan_network(members, vip, instances, overrides.hosts, notes)
        with self.problems.collecting():
            imported = self._read_definitions()
        self.problems.raise_if_any()
        opaque = [one for one in proxies if self.programs[one.name] != HAPROXY]
        variables = {
            one.name: tuple({**one.environment, **services[one.name].settings.get("environment", {})}.items())
            for one in members
        }
        places = {name: (name, host.name, host.address) for name, host in network.hosts.items()}
        types = {
            one.name: "ram" if one.body.get("labels", {}).get("rmqha.node-type") == "ram" else "disc" for one in brokers
        }
        topology = Topology(
            name=self.folder.resolve().name,
            brokers=tuple(BrokerSpec(*places[name], kind, variables[name]) for name, kind in types.items()),
            balancers=tuple(
                BalancerSpec(*places[one.name], _read_limit(one), variables[one.name], program=self.programs[one.name])
                for one in proxies
            ),
            vip=vip,
            subnet=network.subnet,
            gateway=network.gateway,
            network="stack",
            images=tuple((role, name) for role, name in (("broker", image), ("balancer", proxy_image)) if name),
            declared_hosts=tuple(network.hosts.values()),
            other_subnets=network.other_subnets,
            joined_by=joined_by,
            entry_port=overrides.entry_port or (proxies_of.choose_entry_port(opaque[0], notes) if opaque else None),
            is_sealed=True,
        )
        needs_cookie = brokers_of.needs_cookie(brokers, services, joined_by, notes)
        ignored = [one for one in self.candidates if one.name not in (*services, *self.sidecars)]
        self._note_omissions(ignored)
        return Deployment(
            folder=self.folder,
            topology=topology,
            services={name: _detach(service, services, needs_cookie) for name, service in services.items()},
            imported=imported,
            version=version,
            needs_cookie=needs_cookie,
            assumptions=(*of_image.assumptions, *notes.assumptions),
            substitutions=(*of_image.substitutions, *notes.substitutions),
            image_notes={"broker": (*of_image.assumptions, *of_image.substitutions)},
            ignored=tuple(f"service {one.name}" for one in ignored),
        )

    def _add_local_build(self, one: Candidate) -> Candidate:
        if build := roles.find_local_build(one, [path for path in self.paths if path.name == "Dockerfile"]):
            place = Path(build["context"], "Dockerfile").relative_to(self.project[FOLDER])
            self.notes.assume(f"the image {one.image} is built from ./{place}.", one.name)
            return replace(one, body={**one.body, "build": build})
        return one

    def _select_brokers(self) -> list[Candidate]:
        """Return the brokers. Raise at once if they cannot be tested, because other problems are then moot."""
        names = ", ".join(self.project["services"]) or "no services"
        for name in self.overrides.roles.keys() - self.project["services"].keys():
            self.problems.add(
                UserInputError(f"service under 'roles:' in {FILE_NAME}", name, f"one of {names}", "correct the name")
            )
        brokers = _find_brokers(self.candidates, self.overrides)
        if not brokers:
            remedy = f"name the brokers in {FILE_NAME}, for example 'roles: {{mq1: broker}}', or activate their profile with COMPOSE_PROFILES"
            error = UserInputError(
                f"brokers in {self.folder}", f"none among {names}", "a service that runs RabbitMQ", remedy
            )
            self.problems.add(error, decisive=True)
            self.problems.raise_if_any()
        brokers_of.reject_bitnami(brokers)
        for one in brokers:
            reject_replicas(one)
        return brokers

    def _copy(self, one: Candidate) -> Service:
        service = copy_service(one.name, one.body, self.project, self.notes)
        for mount in one.body.get("volumes", ()):
            target = PurePosixPath(mount["target"])
            is_file = target.suffix in FILE_SUFFIXES or target.name in BROKER_TARGETS
            if is_file and mount.get("type") == "bind" and not os.path.isfile(mount["source"]):  # noqa: PTH113
                what = f"mount at {target} of service {one.name}"
                unset = ", ".join(self.project[UNSET])
                remedy = "create it, or remove the mount" + (f"; these variables are not set: {unset}" if unset else "")
                raise UserInputError(what, f"no file {mount['source']}", "a file", remedy)
        return service

    def _add_broker(self, one: Candidate, image: str, count: int) -> None:
        if count > 1 and (mode := one.body.get("network_mode", "bridge")) not in ("bridge", "default"):
            expected = "a network of its own for each broker, so that it can be cut off from the others"
            raise UserInputError(f"network_mode of service {one.name}", mode, expected, "remove it")
        service = brokers_of.name_files(one, self._copy(one))
        if service.build and image and service.build.base != image:
            service = replace(service, build=replace_base(service.build, image))
        service = replace(service, image="" if service.build else image)
        self.services[one.name] = brokers_of.enable_management(one, service, self.notes)
        if "hostname" not in one.body:
            self.notes.assume("the host name is the service name; Docker would use the container's id.", one.name)

    def _add_proxies(self, brokers: Sequence[Candidate]) -> list[Candidate]:
        ports = {5671, 5672}
        for one in (one for one in brokers if one.name in self.services):
            values = read_settings(MemberFiles(self.services[one.name].files, environment=one.environment)).values
            texts = (setting.value for key, setting in values.items() if key.startswith("listeners."))
            ports |= {int(found[0]) for text in texts if (found := re.search(r"\d{1,5}$", text))}
        stated = {one.name: roles.read_stated_role(one, self.overrides.roles) for one in self.candidates}
        others = [one for one in self.candidates if one not in brokers and stated[one.name] in ("", PROXY)]
        proxies = []
        for one in others:
            with self.problems.collecting():
                if stated[one.name] == PROXY or roles.is_proxy(one, brokers, ports):
                    beside = [other for other in others if roles.is_keepalived(other) and _share_network(one, other)]
                    proxies.append(self._add_proxy(one, beside, brokers, is_stated=bool(stated[one.name])))
        return proxies

    def _add_proxy(
        self, one: Candidate, beside: Sequence[Candidate], brokers: Sequence[Candidate], *, is_stated: bool
    ) -> Candidate:
        """Add a proxy, and return it with the networking of the keepalived service whose network it shares."""
        reject_replicas(one)
        if any(str(mount.get("source")).endswith(ENGINE_SOCKETS) for mount in one.body.get("volumes", ())) and not (
            roles.names_a_broker(one, brokers)
        ):
            got, expected = "one that asks the container engine for its servers", "one whose files name the brokers"
            remedy = f"mount such a file, or test the brokers alone with 'roles: {{{one.name}: ignore}}' in {FILE_NAME}"
            raise UserInputError(f"proxy {one.name}", got, expected, remedy)
        service, program = self._copy(one), HAPROXY
        if beside or roles.is_keepalived(one):
            service = proxies_of.combine_with_keepalived(
                one, service, [self._copy(other) for other in beside], self.notes
            )
            self.sidecars += [other.name for other in beside]
        else:
            service, program = proxies_of.prepare_proxy(one, service, self.notes)
        if not is_stated and one.files and not roles.names_a_broker(one, brokers):
            expected = "the names or addresses of the brokers, because no port is published during a run"
            remedy = f"name the brokers' services there, or state the service's role under 'roles:' in {FILE_NAME}"
            raise UserInputError(f"servers of proxy {one.name}", "no broker of this project", expected, remedy)
        self.services[one.name], self.programs[one.name] = service, program
        shared = {
            key: other.body[key] for other in beside for key in ("hostname", "networks", "sysctls") if key in other.body
        }
        return replace(one, body={**shared, **one.body}) if shared else one

    def _read_definitions(self) -> Export | None:
        if not self.overrides.definitions:
            return None
        file = read_file(self.folder / self.overrides.definitions, BROKER_TARGETS["definitions.json"])
        return Export("definitions.json", file.origin, file.target, file.content, file.mode)

    def _note_omissions(self, ignored: Sequence[Candidate]) -> None:
        """Name what would change the stack but is not part of the run."""
        if unset := self.project[UNSET]:
            self.notes.assume(f"These variables are not set, and are empty: {', '.join(unset)}.")
        used = {file.origin for service in self.services.values() for file in service.files}
        for one in ignored:
            with contextlib.suppress(UserInputError):
                if _SETUP.search(" ".join(one.words)):
                    self.notes.assume(SETUP_NOT_RUN, one.name)
            if AMQP.port in one.ports and one.name not in self.overrides.roles:
                sentence = f"not run, although it has port {AMQP.port}. If clients connect to it, state its role in {FILE_NAME}."
                self.notes.assume(sentence, one.name)
            if roles.is_keepalived(one):
                self.notes.assume("not run, because it shares no proxy's network; its VIP is not tested.", one.name)
        folder = Path(self.project[FOLDER])
        scripts = (path for path in self.paths if path.suffix in (".sh", ".ps1", ".bat") or path.name == "Makefile")
        found = (path for path in scripts if path not in used and _SETUP.search(_read_text(path)))
        for path in itertools.islice(found, 10):
            self.notes.assume(SETUP_NOT_RUN, str(path.relative_to(folder)))


def _share_network(a: Candidate, b: Candidate) -> bool:
    def joins(one: Candidate, other: Candidate) -> bool:
        return one.body.get("network_mode") in (
            f"service:{other.name}",
            *(f"container:{name}" for name in other.aliases),
        )

    return joins(a, b) or joins(b, a)


def _read_limit(one: Candidate) -> tuple[int, int] | None:
    try:
        return read_nofile(one.body)
    except (KeyError, TypeError, ValueError):
        what = f"ulimits.nofile of service {one.name}"
        raise UserInputError(what, "a malformed value", "a number, or 'soft' and 'hard'", "correct it") from None


def _detach(service: Service, members: Mapping[str, Service], needs_cookie: bool) -> Service:
    """Remove dependencies on services that do not start, and what the run supplies itself."""
    settings = dict(service.settings)
    if needed := {name: one for name, one in settings.pop("depends_on", {}).items() if name in members}:
        settings["depends_on"] = needed
    if needs_cookie:
        settings["environment"] = {
            k: v for k, v in settings.get("environment", {}).items() if k != "RABBITMQ_ERLANG_COOKIE"
        }
    files = tuple(file for file in service.files if file.target not in ("/etc/hosts", "/etc/resolv.conf"))
    return replace(service, settings=settings, files=files)
