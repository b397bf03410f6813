"""Imports the brokers and proxies of a Compose project as a deployment.

Each service of the project is a ``Candidate``. Those that turn out to be brokers or proxies are the *members*, and each
member gets a ``Service``: the private copy that a run starts. ``_Importer.run`` lists the steps.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.config.compose.reader import read_nofile
from pytest_rmqha.config.deployment.compose.brokers import (
    choose_broker_image,
    enable_management,
    find_join_method,
    list_amqp_ports,
    name_broker_files,
    needs_cookie,
    reject_bitnami,
)
from pytest_rmqha.config.deployment.compose.candidate import Candidate, join_names, list_candidates, list_inactive
from pytest_rmqha.config.deployment.compose.dockerfile import replace_base
from pytest_rmqha.config.deployment.compose.files import FOLDER, UNSET, find_example, read_project
from pytest_rmqha.config.deployment.compose.membership import describe_unread_peers, reject_spares
from pytest_rmqha.config.deployment.compose.network import (
    ComposeNetwork,
    plan_network,
    reject_replicas,
    require_common_networks,
)
from pytest_rmqha.config.deployment.compose.omissions import list_skipped_setup, note_omissions
from pytest_rmqha.config.deployment.compose.overrides import (
    find_ineffective_hosts,
    find_ineffective_roles,
    find_ineffective_settings,
)
from pytest_rmqha.config.deployment.compose.peers import (
    explain_strangers,
    find_strangers,
    format_profiles,
    is_called,
    list_peers,
    list_servers,
)
from pytest_rmqha.config.deployment.compose.proxies import (
    choose_proxy_image,
    combine_with_keepalived,
    find_sidecars,
    find_vip,
    guess_entry_port,
    inherit_networking,
    note_missing_capability,
    prepare_proxy,
    reject_engine_discovery,
    require_named_broker,
)
from pytest_rmqha.config.deployment.compose.roles import (
    find_brokers,
    find_local_dockerfile,
    is_keepalived,
    is_proxy,
    read_stated_role,
)
from pytest_rmqha.config.deployment.compose.service import copy_service
from pytest_rmqha.config.deployment.discovery import HostReference, strip_domain
from pytest_rmqha.config.deployment.listing import is_file, list_near_top
from pytest_rmqha.config.deployment.network import read_instances
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides, StatedRole
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, Export, find_file, read_file
from pytest_rmqha.config.source.deployment import Deployment, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import BY_OPERATOR, HAPROXY, BalancerSpec, BrokerSpec, HostSpec, Pairs, Topology


def import_compose(folder: Path, files: Sequence[Path], overrides: Overrides, notes: Notes | None = None) -> Deployment:
    """Return the private copy of the project's brokers and proxies. Raise UserInputError with all problems."""
    project = {**read_project(files, strict=False), FOLDER: os.path.normpath(folder.absolute())}
    return _Importer(folder, project, overrides, notes or Notes()).run()


class _Importer:
    """Imports one project. Most steps record their problem and go on, so that all are reported together."""

    def __init__(self, folder: Path, project: Mapping[str, Any], overrides: Overrides, notes: Notes) -> None:
        self.folder = folder
        self.project = project
        self.overrides = overrides
        self.notes = notes
        self.image_notes = Notes()  # kept apart, because they lapse if an option replaces the brokers' image
        self.problems = Problems()

        self.absolute_folder = Path(project[FOLDER])
        self.project_files = list(list_near_top(self.absolute_folder))
        self.stand_in_notes: dict[str, list[str]] = defaultdict(list)  # by service; shown only if it runs
        self.candidates: list[Candidate] = []  # the services that Compose would start
        self.inactive = list_inactive(project)  # those of inactive profiles

        self.brokers: list[Candidate] = []
        self.broker_image = ""  # stays empty if the brokers use the shipped image
        self.version = ""
        self.joined_by = ""  # how the cluster forms, once that is known

        self.proxies: list[Candidate] = []
        self.recognised_proxies: list[Candidate] = []  # also those that could not be copied
        self.proxy_image = ""  # stays empty if the proxies use the shipped image
        self.proxy_programs: dict[str, str] = {}
        self.sidecar_names: list[str] = []  # the keepalived services that became part of a proxy

        self.copies: dict[str, Service] = {}  # by service name
        self.host_references: list[HostReference] = []  # the proxies' servers and the brokers' peers

    def run(self) -> Deployment:
        """Return the deployment. Each step builds on the attributes that the earlier ones have filled."""
        self._read_candidates()
        self._select_brokers()
        self._add_brokers()
        self._choose_join_method()
        self._add_proxies()

        network = None
        definitions = None
        with self.problems.collecting():
            require_common_networks(self.brokers, self.proxies)
        with self.problems.collecting():
            network = self._plan_network()
        with self.problems.collecting():
            definitions = self._read_definitions()
        with self.problems.collecting():
            self._add_peer_references()
            self._check_membership(network)
        self._check_overrides()

        self.problems.raise_if_any()
        assert network is not None  # a failure to plan it is among the problems
        return self._build_deployment(self._build_topology(network), definitions)

    def _read_candidates(self) -> None:
        for declared in list_candidates(self.project):
            service = self._replace_missing_mounts(declared)
            self.candidates.append(self._add_local_build(service))

    def _replace_missing_mounts(self, service: Candidate) -> Candidate:
        """Return the service with stand-ins for the mounted files that are missing."""
        if not service.missing_mounts:
            return service
        mounts = list(service.mounts)
        for mount in service.missing_mounts:
            source = Path(mount["source"])
            if stand_in := _find_stand_in(source, self.absolute_folder):
                mounts[mounts.index(mount)] = {**mount, "source": str(stand_in)}
                name = os.path.relpath(stand_in, self.absolute_folder)
                self.stand_in_notes[service.name].append(f"{name} stands in for {source}, which is missing.")
        return service.replace_keys(volumes=mounts)

    def _add_local_build(self, service: Candidate) -> Candidate:
        """Return the service with a ``build`` section, if its owners evidently build its image by hand."""
        dockerfile = find_local_dockerfile(service, self.project_files)
        if dockerfile is None:
            return service
        name = dockerfile.relative_to(self.absolute_folder)
        self.notes.assume(f"the image {service.image} is built from ./{name}.", service.name)
        return service.replace_keys(build={"context": str(dockerfile.parent)})

    def _select_brokers(self) -> None:
        """Find the brokers. Raise at once if they cannot be tested, because other problems are then moot."""
        active_brokers = find_brokers(self.candidates, self.overrides.roles)
        has_cluster = len(active_brokers) > 1
        inactive_brokers = [] if has_cluster else find_brokers(self.inactive, self.overrides.roles)
        if inactive_brokers:
            self.problems.add(_explain_inactive_brokers(inactive_brokers), decisive=True)
        elif not active_brokers:
            self.problems.add(_explain_missing_brokers(self.folder, self.candidates), decisive=True)

        self.brokers = active_brokers or inactive_brokers
        _reject_unsupported_brokers(self.brokers)
        if not active_brokers:
            self._check_overrides()  # a misspelt name under roles may be the cause
            self.problems.raise_if_any()

    def _add_brokers(self) -> None:
        with self.problems.collecting():
            self.broker_image, self.version = choose_broker_image(
                self.brokers, self.overrides.version, self.image_notes
            )
        for broker in self.brokers:
            with self.problems.collecting():
                self._add_broker(broker)

    def _choose_join_method(self) -> None:
        with self.problems.collecting():
            self.joined_by = find_join_method(self._list_copied_brokers(), self.copies, self.notes)
        if self.joined_by == BY_OPERATOR:
            for sentence in describe_unread_peers(self.brokers, self.project_files, self.absolute_folder):
                self.notes.assume(sentence)

    def _add_broker(self, broker: Candidate) -> None:
        network_mode = broker.body.get("network_mode", "bridge")
        if len(self.brokers) > 1 and network_mode not in ("bridge", "default"):
            expected = "a network of its own for each broker, so that it can be cut off from the others"
            raise UserInputError(f"network_mode of service {broker.name}", network_mode, expected, "remove it")

        service = name_broker_files(broker, self._copy(broker), self.notes)
        service = _apply_broker_image(service, self.broker_image)
        self.copies[broker.name] = enable_management(broker, service, self.notes)

        if "hostname" not in broker.body:
            self.notes.assume("the host name is the service name; Docker would use the container's id.", broker.name)

    def _list_copied_brokers(self) -> list[Candidate]:
        return [broker for broker in self.brokers if broker.name in self.copies]

    def _copy(self, service: Candidate) -> Service:
        """Return the private copy of a service, and report the mounted files that are missing."""
        remedy = "create it, or remove the mount"
        if unset_variables := ", ".join(self.project[UNSET]):
            remedy += f"; these variables are not set: {unset_variables}"
        for mount in service.missing_mounts:
            what = f"mount at {mount['target']} of service {service.name}"
            self.problems.add(UserInputError(what, f"no file {mount['source']}", "a file", remedy))
        return copy_service(service.name, service.body, self.project, self.notes)

    def _add_proxies(self) -> None:
        amqp_ports = list_amqp_ports(self._list_copied_brokers(), self.copies)
        eligible = [service for service in self.candidates if self._may_be_proxy(service)]
        for service in eligible:
            is_stated = read_stated_role(service, self.overrides.roles) == StatedRole.PROXY
            with self.problems.collecting():
                if is_stated or is_proxy(service, self.brokers, amqp_ports):
                    servers = list_servers(service, amqp_ports)
                    self.host_references += servers
                    self.recognised_proxies.append(service)
                    sidecars = find_sidecars(service, eligible)
                    self._add_proxy(service, sidecars, is_confirmed=is_stated or bool(servers))

        with self.problems.collecting():
            self.proxy_image = choose_proxy_image({proxy.name: self.copies[proxy.name] for proxy in self.proxies})

    def _may_be_proxy(self, service: Candidate) -> bool:
        stated_role = read_stated_role(service, self.overrides.roles)
        if stated_role:
            return stated_role == StatedRole.PROXY
        return service not in self.brokers

    def _add_proxy(self, proxy: Candidate, sidecars: Sequence[Candidate], *, is_confirmed: bool) -> None:
        """Add a proxy with its keepalived. Unless its role or its servers confirm it, it must name a broker."""
        reject_replicas(proxy)
        reject_engine_discovery(proxy, self.brokers)
        service = self._copy(proxy)
        if proxy.missing_mounts:  # already reported, and the cause of whatever else is missing
            self._register_proxy(proxy, service, HAPROXY)
            return

        if sidecars or is_keepalived(proxy):
            sidecar_copies = [self._copy(sidecar) for sidecar in sidecars]
            service = combine_with_keepalived(proxy, service, sidecar_copies, self.notes)
            program = HAPROXY
            note_missing_capability(proxy, sidecars, self.notes)
            self.sidecar_names += [sidecar.name for sidecar in sidecars]
        else:
            service, program = prepare_proxy(proxy, service, self.notes)

        if not is_confirmed:
            require_named_broker(proxy, self.brokers)
        self._register_proxy(inherit_networking(proxy, sidecars), service, program)

    def _register_proxy(self, proxy: Candidate, service: Service, program: str) -> None:
        self.proxies.append(proxy)
        self.copies[proxy.name] = service
        self.proxy_programs[proxy.name] = program

    def _plan_network(self) -> ComposeNetwork:
        instances = {}
        for proxy in self.proxies:
            files = self.copies[proxy.name].files
            if find_file(files, "keepalived.conf"):
                instances[proxy.name] = read_instances(files, strip_domain(proxy.hostname))
        vip = find_vip(instances, self.overrides)
        return plan_network(self.brokers + self.proxies, vip, instances, self.overrides.hosts, self.notes)

    def _read_definitions(self) -> Export | None:
        if not self.overrides.definitions:
            return None
        name = "definitions.json"
        file = read_file(self.folder / self.overrides.definitions, BROKER_TARGETS[name])
        return Export(name=name, origin=file.origin, target=file.target, content=file.content, mode=file.mode)

    def _add_peer_references(self) -> None:
        self.host_references += [peer for broker in self.brokers for peer in list_peers(broker)]

    def _check_membership(self, network: ComposeNetwork | None) -> None:
        """Raise UserInputError if the brokers are not the ones that the files name."""
        addresses = [host.address for host in self.overrides.hosts.values()]
        if network is not None:
            addresses.append(network.vip or "")
            addresses += [host.address for host in network.hosts.values()]
        self._reject_unknown_hosts(addresses)

        named_hosts = [reference.host for reference in self.host_references]
        reject_spares(self.brokers, named_hosts, self.overrides, is_joined_by_run=self.joined_by == BY_OPERATOR)

    def _reject_unknown_hosts(self, addresses: Sequence[str]) -> None:
        """Raise UserInputError if a peer or a proxy's server is neither a member nor stated to be absent."""
        members = self.brokers + self.recognised_proxies
        member_names = {member.name for member in members}
        other_services = [service for service in self.candidates + self.inactive if service.name not in member_names]
        ignored_names = self.overrides.list_names(StatedRole.IGNORE)
        for service in other_services:
            if self.overrides.roles.get(service.name) == StatedRole.IGNORE:
                ignored_names += service.names

        strangers = {}
        for host, place in find_strangers(self.host_references, members, addresses).items():
            if is_called(host, ignored_names):
                self.notes.assume(f"{host} ({place}) is not run, so nothing answers there.")
            else:
                strangers[host] = place
        if strangers:
            raise explain_strangers(strangers, self.brokers, other_services)

    def _check_overrides(self) -> None:
        """Report the keys of rmqha.yaml that have no effect."""
        named_hosts = [reference.host for reference in self.host_references]
        has_opaque_proxy = any(self.proxy_programs.get(proxy.name) != HAPROXY for proxy in self.recognised_proxies)
        errors = [
            *find_ineffective_roles(self.overrides, self.project, named_hosts),
            *find_ineffective_hosts(self.overrides, self.brokers + self.recognised_proxies),
            *find_ineffective_settings(self.overrides, has_opaque_proxy=has_opaque_proxy),
        ]
        for error in errors:
            self.problems.add(error)

    def _build_topology(self, network: ComposeNetwork) -> Topology:
        images = {"broker": self.broker_image, "balancer": self.proxy_image}
        return Topology(
            name=self.folder.resolve().name,
            brokers=tuple(self._build_broker_spec(broker, network.hosts[broker.name]) for broker in self.brokers),
            balancers=tuple(self._build_balancer_spec(proxy, network.hosts[proxy.name]) for proxy in self.proxies),
            vip=network.vip,
            subnet=network.subnet,
            gateway=network.gateway,
            network="stack",
            images=tuple((role, image) for role, image in images.items() if image),
            declared_hosts=tuple(network.hosts.values()),
            other_subnets=network.other_subnets,
            joined_by=self.joined_by,
            entry_port=self._choose_entry_port(),
            is_sealed=True,
        )

    def _build_broker_spec(self, broker: Candidate, host: HostSpec) -> BrokerSpec:
        environment = self._list_variables(broker)
        return BrokerSpec(service=broker.name, hostname=host.name, address=host.address, environment=environment)

    def _build_balancer_spec(self, proxy: Candidate, host: HostSpec) -> BalancerSpec:
        return BalancerSpec(
            service=proxy.name,
            hostname=host.name,
            address=host.address,
            nofile=_read_open_files_limit(proxy),
            environment=self._list_variables(proxy),
            program=self.proxy_programs[proxy.name],
        )

    def _list_variables(self, member: Candidate) -> Pairs:
        variables = {**member.environment, **self.copies[member.name].settings.get("environment", {})}
        return tuple(variables.items())

    def _choose_entry_port(self) -> int | None:
        """Return the AMQP port of a proxy other than HAProxy, whose port is read from its files later."""
        if self.overrides.entry_port:
            return self.overrides.entry_port
        for proxy in self.proxies:
            if self.proxy_programs[proxy.name] != HAPROXY:
                return guess_entry_port(proxy, self.notes)
        return None

    def _is_run(self, service: Candidate) -> bool:
        return service.name in self.copies or service.name in self.sidecar_names

    def _note_stand_ins(self) -> None:
        for service in self.candidates:
            if self._is_run(service):
                for sentence in self.stand_in_notes[service.name]:
                    self.notes.assume(sentence, service.name)

    def _build_deployment(self, topology: Topology, definitions: Export | None) -> Deployment:
        generates_cookie = needs_cookie(self.brokers, self.copies, self.joined_by, self.notes)
        services = {
            name: _adapt_to_run(service, self.copies, generates_cookie) for name, service in self.copies.items()
        }

        self._note_stand_ins()
        ignored = [service for service in self.candidates if not self._is_run(service)]
        note_omissions(self.project, self.project_files, ignored, self.overrides, self.notes)

        skipped_setup = []
        if definitions is None:
            skipped_setup = list_skipped_setup(self.brokers, self.copies, ignored + self.inactive, self.project_files)

        return Deployment(
            folder=self.folder,
            topology=topology,
            services=services,
            imported=definitions,
            version=self.version,
            needs_cookie=generates_cookie,
            assumptions=self.image_notes.assumptions + self.notes.assumptions,
            substitutions=self.image_notes.substitutions + self.notes.substitutions,
            image_notes={"broker": self.image_notes.assumptions + self.image_notes.substitutions},
            ignored=tuple(f"service {service.name}" for service in ignored),
            skipped_setup=tuple(skipped_setup),
        )


def _find_stand_in(source: Path, folder: Path) -> Path | None:
    """Return the example of a missing file, or the project's own file for a path on the author's machine."""
    if example := find_example(source):
        return example
    if source.is_relative_to(folder):
        return None
    for start in range(1, len(source.parts)):  # for /srv/mq/a.conf: srv/mq/a.conf, mq/a.conf, a.conf
        path = folder.joinpath(*source.parts[start:])
        if is_file(path):
            return path
    return None


def _explain_inactive_brokers(brokers: Sequence[Candidate]) -> UserInputError:
    got = f"{join_names(brokers)} in inactive profiles"
    remedy = f"set {format_profiles(brokers)}, or set their role to ignore under 'roles:' in {FILE_NAME}"
    return UserInputError("brokers", got, "active services", remedy)


def _explain_missing_brokers(folder: Path, services: Sequence[Candidate]) -> UserInputError:
    names = join_names(services) or "no services"
    remedy = f"name the brokers in {FILE_NAME}, for example 'roles: {{mq1: broker}}'"
    return UserInputError(f"brokers in {folder}", f"none among {names}", "a service that runs RabbitMQ", remedy)


def _apply_broker_image(service: Service, image: str) -> Service:
    """Return the service with the brokers' common image, which it either runs or builds upon."""
    if service.build is None:
        return replace(service, image=image)
    if image and service.build.base != image:
        return replace(service, build=replace_base(service.build, image))
    return service


def _reject_unsupported_brokers(brokers: Sequence[Candidate]) -> None:
    problems = Problems()
    with problems.collecting():
        reject_bitnami(brokers)
    for broker in brokers:
        with problems.collecting():
            reject_replicas(broker)
    problems.raise_if_any()


def _read_open_files_limit(proxy: Candidate) -> tuple[int, int] | None:
    try:
        return read_nofile(proxy.body)
    except (KeyError, TypeError, ValueError):
        what = f"ulimits.nofile of service {proxy.name}"
        raise UserInputError(what, "a malformed value", "a number, or 'soft' and 'hard'", "correct it") from None


def _adapt_to_run(service: Service, members: Collection[str], generates_cookie: bool) -> Service:
    """Remove dependencies on services that do not start, and what the run supplies itself."""
    settings = dict(service.settings)
    declared_dependencies = settings.pop("depends_on", {})
    dependencies = {name: condition for name, condition in declared_dependencies.items() if name in members}
    if dependencies:
        settings["depends_on"] = dependencies

    if generates_cookie:
        environment = dict(settings.get("environment", {}))
        environment.pop("RABBITMQ_ERLANG_COOKIE", None)
        settings["environment"] = environment

    files = tuple(file for file in service.files if file.target not in ("/etc/hosts", "/etc/resolv.conf"))
    return replace(service, settings=settings, files=files)
