"""Imports the brokers and proxies of a Compose project as a deployment."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.config.compose.container_settings import ENGINE_SOCKETS
from pytest_rmqha.config.compose.reader import read_nofile
from pytest_rmqha.config.deployment.compose import brokers as brokers_of
from pytest_rmqha.config.deployment.compose import membership, peers, roles
from pytest_rmqha.config.deployment.compose import proxies as proxies_of
from pytest_rmqha.config.deployment.compose.dockerfile import replace_base
from pytest_rmqha.config.deployment.compose.files import (
    FOLDER,
    INACTIVE,
    INHERITED,
    READ,
    UNSET,
    find_example,
    read_project,
)
from pytest_rmqha.config.deployment.compose.network import plan_network, reject_replicas, require_common_networks
from pytest_rmqha.config.deployment.compose.roles import IGNORE, PROXY, Candidate
from pytest_rmqha.config.deployment.compose.service import copy_service, get_nested
from pytest_rmqha.config.deployment.listing import list_near_top
from pytest_rmqha.config.deployment.manual_setup import find_setup_files, is_export, sets_up
from pytest_rmqha.config.deployment.network import read_instances
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, Export, MemberFiles, find_file, read_file
from pytest_rmqha.config.source.deployment import Deployment, Service
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.topology import AMQP, BY_OPERATOR, HAPROXY, BalancerSpec, BrokerSpec, Topology


def import_compose(folder: Path, files: Sequence[Path], overrides: Overrides, notes: Notes | None = None) -> Deployment:
    """Return the private copy of the project's brokers and proxies. Raise UserInputError with all problems."""
    project = {**read_project(files, strict=False), FOLDER: os.path.normpath(folder.absolute())}
    return _Importer(folder, project, overrides, notes or Notes()).run()


class _Importer:
    def __init__(self, folder: Path, project: Mapping[str, Any], overrides: Overrides, notes: Notes) -> None:
        self.folder, self.project, self.overrides = folder, project, overrides
        self.notes, self.problems = notes, Problems()
        self.paths = list(list_near_top(Path(project[FOLDER])))
        self.stand_ins: list[tuple[str, str]] = []
        self.candidates = [self._add_local_build(self._mend_mounts(one)) for one in roles.list_candidates(project)]
        self.inactive = roles.list_inactive(project)
        self.references: list[peers.Reference] = []
        self.services: dict[str, Service] = {}
        self.programs: dict[str, str] = {}
        self.sidecars: list[str] = []
        self.proxies: list[Candidate] = []

    def run(self) -> Deployment:
        notes, overrides, services = self.notes, self.overrides, self.services
        brokers = self._select_brokers()
        addresses = [host.address for host in overrides.hosts.values()]
        image = version = joined_by = proxy_image = ""
        of_image = Notes()
        with self.problems.collecting():
            image, version = brokers_of.choose_image(brokers, overrides.version, of_image)
        for one in brokers:
            with self.problems.collecting():
                self._add_broker(one, image, len(brokers))
        with self.problems.collecting():
            joined_by = brokers_of.find_join_method([one for one in brokers if one.name in services], services, notes)
        if joined_by == BY_OPERATOR:
            for sentence in membership.describe_unread_peers(brokers, self.paths, Path(self.project[FOLDER])):
                notes.assume(sentence)
        proxies = self._add_proxies(brokers)
        members = [*brokers, *proxies]
        with self.problems.collecting():
            proxy_image = proxies_of.choose_proxy_image({one.name: services[one.name] for one in proxies})
        with self.problems.collecting():
            require_common_networks(brokers, proxies)
        with self.problems.collecting():
            instances = {
                one.name: read_instances(files, one.hostname.partition(".")[0])
                for one in proxies
                if find_file(files := services[one.name].files, "keepalived.conf")
            }
            vip = proxies_of.find_vip(instances, overrides)
            network = plan_network(members, vip, instances, overrides.hosts, notes)
            addresses += [vip or "", *(host.address for host in network.hosts.values())]
        with self.problems.collecting():
            imported = self._read_definitions()
        opaque = [one for one in proxies if self.programs[one.name] != HAPROXY]
        with self.problems.collecting():
            self._check_references(brokers, addresses)
            named_hosts = [host for host, _ in self.references]
            membership.reject_spares(brokers, named_hosts, overrides, is_joined_by_run=joined_by == BY_OPERATOR)
        self._check_keys(brokers)
        self.problems.raise_if_any()
        variables = {
            one.name: tuple({**one.environment, **services[one.name].settings.get("environment", {})}.items())
            for one in members
        }
        places = {name: (name, host.name, host.address) for name, host in network.hosts.items()}
        topology = Topology(
            name=self.folder.resolve().name,
            brokers=tuple(BrokerSpec(*places[one.name], environment=variables[one.name]) for one in brokers),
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
            skipped_setup=() if imported else tuple(self._list_skipped_setup(brokers, ignored)),
        )

    def _mend_mounts(self, one: Candidate) -> Candidate:
        """Replace a missing file with its example, and a path of the author's machine with the project's own file."""
        folder, mounts = Path(self.project[FOLDER]), list(one.body.get("volumes", ()))
        for mount in one.missing_mounts:
            source = Path(mount["source"])
            tails = () if source.is_relative_to(folder) else range(1, len(source.parts))
            own = (folder.joinpath(*source.parts[at:]) for at in tails)
            if found := find_example(source) or next(filter(os.path.isfile, own), None):
                mounts[mounts.index(mount)] = {**mount, "source": str(found)}
                self.stand_ins.append(
                    (f"{os.path.relpath(found, folder)} stands in for {source}, which is missing.", one.name)
                )
        return replace(one, body={**one.body, "volumes": mounts}) if one.missing_mounts else one

    def _add_local_build(self, one: Candidate) -> Candidate:
        if build := roles.find_local_build(one, [path for path in self.paths if path.name == "Dockerfile"]):
            place = Path(build["context"], "Dockerfile").relative_to(self.project[FOLDER])
            self.notes.assume(f"the image {one.image} is built from ./{place}.", one.name)
            return replace(one, body={**one.body, "build": build})
        return one

    def _select_brokers(self) -> list[Candidate]:
        """Return the brokers. Raise at once if they cannot be tested, because other problems are then moot."""
        names = ", ".join(self.project["services"]) or "no services"
        brokers = roles.find_brokers(self.candidates, self.overrides.roles)
        if len(brokers) < 2 and (waiting := roles.find_brokers(self.inactive, self.overrides.roles)):
            got = f"{', '.join(one.name for one in waiting)} in inactive profiles"
            remedy = f"set {peers.format_profiles(waiting)}, or set their role to ignore under 'roles:' in {FILE_NAME}"
            self.problems.add(UserInputError("brokers", got, "active services", remedy), decisive=True)
            brokers = brokers or waiting
        if not brokers:
            remedy = f"name the brokers in {FILE_NAME}, for example 'roles: {{mq1: broker}}'"
            error = UserInputError(
                f"brokers in {self.folder}", f"none among {names}", "a service that runs RabbitMQ", remedy
            )
            self.problems.add(error, decisive=True)
        unsupported = Problems()
        with unsupported.collecting():
            brokers_of.reject_bitnami(brokers)
        for one in brokers:
            with unsupported.collecting():
                reject_replicas(one)
        unsupported.raise_if_any()
        if not any(one in self.candidates for one in brokers):
            self._check_keys(brokers)
            self.problems.raise_if_any()
        return brokers

    def _check_references(self, brokers: Sequence[Candidate], addresses: Sequence[str]) -> None:
        """Raise UserInputError if a peer or a proxy's server is neither a member nor stated to be absent."""
        self.references += [peer for one in brokers for peer in peers.list_peers(one)]
        members = [*brokers, *self.proxies]
        others = [one for one in (*self.candidates, *self.inactive) if all(one.name != m.name for m in members)]
        ignored = [name for name, role in self.overrides.roles.items() if role == IGNORE]
        ignored += [name for one in others if one.name in ignored for name in one.names]
        strangers = peers.find_strangers(self.references, members, addresses)
        for host in [host for host in strangers if peers.is_called(host, ignored)]:
            self.notes.assume(f"{host} ({strangers.pop(host)}) is not run, so nothing answers there.")
        if strangers:
            raise peers.explain_strangers(strangers, brokers, others)

    def _check_keys(self, brokers: Sequence[Candidate]) -> None:
        """Report the keys of rmqha.yaml that have no effect."""

        def reject(key: tuple[str, ...], got: object, expected: str, remedy: str) -> None:
            self.problems.add(UserInputError(f"{key[0]} in {self.overrides.locate(*key)}", got, expected, remedy))

        names = [one.name for one in self.candidates]
        absent = [*self.project[INACTIVE], *(host for host, _ in self.references)]
        for name, role in self.overrides.roles.items():
            if name not in names and not (role == IGNORE and name in absent):
                remedy = (
                    "activate its profile"
                    if name in self.project[INACTIVE]
                    else suggest(name.lower(), names, "remove it")
                )
                reject(("roles", name), name, f"one of the services {', '.join(names)}", remedy)
        hosts = [one.name if one.name in self.overrides.hosts else one.hostname for one in (*brokers, *self.proxies)]
        for name in (name for name in self.overrides.hosts if name not in hosts):
            reject(
                ("hosts", name),
                name,
                f"one entry each for {', '.join(hosts)}",
                suggest(name.lower(), hosts, "remove it"),
            )
        if self.overrides.build:
            reject(("build",), self.overrides.build, "none, because the services name their image", "remove the key")
        if self.overrides.entry_port and all(self.programs.get(one.name) == HAPROXY for one in self.proxies):
            expected = "none, because the port is read from the files unless the proxy is opaque"
            reject(("entry_port",), self.overrides.entry_port, expected, "remove the key")

    def _copy(self, one: Candidate) -> Service:
        unset = ", ".join(self.project[UNSET])
        remedy = "create it, or remove the mount" + (f"; these variables are not set: {unset}" if unset else "")
        for mount in one.missing_mounts:
            what = f"mount at {mount['target']} of service {one.name}"
            self.problems.add(UserInputError(what, f"no file {mount['source']}", "a file", remedy))
        return copy_service(one.name, one.body, self.project, self.notes)

    def _add_broker(self, one: Candidate, image: str, count: int) -> None:
        if count > 1 and (mode := one.body.get("network_mode", "bridge")) not in ("bridge", "default"):
            expected = "a network of its own for each broker, so that it can be cut off from the others"
            raise UserInputError(f"network_mode of service {one.name}", mode, expected, "remove it")
        service = brokers_of.name_files(one, self._copy(one), self.notes)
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
                    servers = list(peers.list_servers(one, ports))
                    self.references += servers
                    self.proxies.append(one)
                    beside = [other for other in others if roles.is_keepalived(other) and _share_network(one, other)]
                    proxies.append(self._add_proxy(one, beside, brokers, is_checked=bool(stated[one.name] or servers)))
        return proxies

    def _add_proxy(
        self, one: Candidate, beside: Sequence[Candidate], brokers: Sequence[Candidate], *, is_checked: bool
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
        if one.missing_mounts:  # already reported, and the cause of whatever else is missing
            self.services[one.name], self.programs[one.name] = service, program
            return one
        if beside or roles.is_keepalived(one):
            service = proxies_of.combine_with_keepalived(
                one, service, [self._copy(other) for other in beside], self.notes
            )
            if not any(
                re.search("NET_ADMIN|ALL", str(part.body.get("cap_add"))) or part.body.get("privileged")
                for part in (one, *beside)
            ):
                self.notes.assume("keepalived has NET_ADMIN, which it needs but the project does not grant.", one.name)
            self.sidecars += [other.name for other in beside]
        else:
            service, program = proxies_of.prepare_proxy(one, service, self.notes)
        if not is_checked and one.files and not roles.names_a_broker(one, brokers):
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
        for text, name in (pair for pair in self.stand_ins if all(pair[1] != one.name for one in ignored)):
            self.notes.assume(text, name)
        if unset := self.project[UNSET]:
            self.notes.assume(f"These variables are not set, and are empty: {', '.join(unset)}.")
        if inherited := self.project[INHERITED]:
            self.notes.assume(f"These variables have the values of this run's environment: {', '.join(inherited)}.")
        for name in self.project[INACTIVE]:
            self.notes.assume("not run, because COMPOSE_PROFILES does not name its profile.", name)
        beside = Path(self.project[READ][0]).parent
        for path in (path for path in self.paths if path.parent == beside and str(path) not in self.project[READ]):
            if re.fullmatch(r".*compose.*\.ya?ml", path.name) and not self.overrides.compose:
                self.notes.assume(
                    f"not applied. If it is deployed, list it under 'compose:' in {FILE_NAME}.", path.name
                )
        for one in ignored:
            if AMQP.port in one.ports and one.name not in self.overrides.roles:
                sentence = f"not run, although it has port {AMQP.port}. If clients connect to it, state its role in {FILE_NAME}."
                self.notes.assume(sentence, one.name)
            if roles.is_keepalived(one):
                self.notes.assume("not run, because it shares no proxy's network; its VIP is not tested.", one.name)

    def _list_skipped_setup(self, brokers: Sequence[Candidate], ignored: Sequence[Candidate]) -> Iterator[str]:
        """Yield the jobs, hooks, scripts and exports whose policies or definitions no broker applies by itself."""
        for one in (*ignored, *self.inactive):
            with contextlib.suppress(UserInputError):
                configs = (
                    get_nested(self.project, "configs", entry["source"], "content")
                    for entry in one.body.get("configs", ())
                )
                if sets_up("\n".join([" ".join(one.words), *map(str, configs)])):
                    yield f"service {one.name}"
        yield from (f"post_start of {one.name}" for one in brokers if sets_up(str(one.body.get("post_start"))))
        loaded, run = set(), set()
        for one in brokers:
            files = MemberFiles(self.services[one.name].files, environment=one.environment)
            loaded |= {file.origin for file in find_boot_definitions(files)}
            started = f"{one.start_script}\n{one.build_steps}\n{one.body.get('healthcheck')}"
            run |= {file.origin for file in files if roles.mentions(started, [PurePosixPath(file.target).name])}
        unused = {os.path.relpath(path, self.project[FOLDER]): path for path in self.paths if path not in run}
        is_set_up = bool(loaded) or any(sets_up(one.start_script) for one in brokers)
        yield from find_setup_files(unused, has_definitions=is_set_up)
        yield from (
            name for name, path in unused.items() if not is_set_up and path.suffix == ".json" and is_export(path)
        )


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
