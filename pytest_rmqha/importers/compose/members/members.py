"""Makes the private copies of a Compose project's brokers and proxies.

A ``Candidate`` is a service as the project defines it, and a ``Service`` is the copy that a run starts. If a copy
cannot be made, the problem is recorded and the result lacks that copy, so that later steps can report more.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from pytest_rmqha.base.text.advice import (
    Advice,
    Command,
    advise,
    quote_path,
)
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.rabbitmq.listeners import LOOPBACK
from pytest_rmqha.importers.common.discovery import HostReference
from pytest_rmqha.importers.compose.candidate import Candidate, join_names
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.broker_image import BrokerImageChoice, choose_broker_image, read_version
from pytest_rmqha.importers.compose.images.dockerfile import list_missing_copies, replace_base
from pytest_rmqha.importers.compose.images.own_image import find_installed_version
from pytest_rmqha.importers.compose.members.brokers import enable_management, list_amqp_ports, name_broker_files
from pytest_rmqha.importers.compose.members.proxies import (
    choose_proxy_image,
    combine_with_keepalived,
    find_sidecars,
    inherit_networking,
    list_stand_ins,
    note_missing_capability,
    prepare_proxy,
    reject_engine_discovery,
    require_named_broker,
)
from pytest_rmqha.importers.compose.members.replicas import reject_replicas
from pytest_rmqha.importers.compose.members.service import copy_service
from pytest_rmqha.importers.compose.network.overlay import RESET, Overlay
from pytest_rmqha.importers.compose.network.peers import (
    list_all_peers,
    list_servers,
)
from pytest_rmqha.importers.compose.roles import (
    is_keepalived,
    is_proxy,
    read_stated_role,
)
from pytest_rmqha.importers.compose.selection.files import UNSET
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import StatedRole
from pytest_rmqha.model.findings.difference import BROKER_IMAGE
from pytest_rmqha.model.topology import HAPROXY


@dataclass(frozen=True)
class ImportedBrokers:
    """The brokers of a project."""

    candidates: list[Candidate]
    copies: Mapping[str, Service]
    """The copies by service name."""
    image_choice: BrokerImageChoice
    image_notes: Notes
    """The notes about the image. They are kept apart, because they lapse if an option replaces it."""

    def list_copied(self) -> list[Candidate]:
        """Return the brokers that have a copy."""
        return [broker for broker in self.candidates if broker.name in self.copies]


@dataclass(frozen=True)
class ProxyCopy:
    """A proxy's definition, its copy, and the name of the program that it runs."""

    candidate: Candidate
    service: Service
    program: str
    sidecars: Sequence[Candidate] = ()
    """The keepalived services that share its network, and that became part of the copy."""


@dataclass(frozen=True)
class ImportedProxies:
    """The proxies of a project."""

    candidates: list[Candidate] = field(default_factory=list)
    copies: Mapping[str, ProxyCopy] = field(default_factory=dict)
    """The copies by service name."""
    servers: list[HostReference] = field(default_factory=list)
    """The hosts to which the proxies forward the brokers' ports."""
    image: str = ""
    """The image of all proxies, unless they use the one that this package ships."""

    def list_copied(self) -> list[Candidate]:
        """Return the proxies that have a copy, each with the network settings of its sidecars."""
        return [copy.candidate for copy in self.copies.values()]

    @property
    def are_all_haproxy(self) -> bool:
        """Return whether each proxy is known to be an HAProxy whose configuration can be read."""
        haproxy_names = [name for name, copy in self.copies.items() if copy.program == HAPROXY]
        return all(proxy.name in haproxy_names for proxy in self.candidates)


def import_brokers(context: ImportContext, brokers: list[Candidate]) -> ImportedBrokers:
    """Choose the brokers' common image, and copy each of them."""
    image_notes = Notes()
    image_choice = BrokerImageChoice(image="", version="")  # after a problem, go on with the shipped image
    with context.problems.collecting():
        image_choice = choose_broker_image(brokers, context.overrides.version, image_notes)
    if not image_choice.version:
        image_choice = image_choice._replace(version=_read_own_version(context, brokers[0], image_notes))

    sharing = [broker for broker in brokers if len(brokers) > 1 and not _can_be_separated(broker)]
    if len(brokers) > 1:
        _separate_hosts(context, [broker for broker in brokers if broker.body.get("network_mode") == "host"])
    if sharing:
        context.problems.add(_explain_shared_network(context, sharing))

    copies = {}
    for broker in brokers:
        if broker in sharing:
            continue
        with context.problems.collecting():
            copies[broker.name] = _copy_broker(context, broker, image_choice.image)
    return ImportedBrokers(candidates=brokers, copies=copies, image_choice=image_choice, image_notes=image_notes)


def _read_own_version(context: ImportContext, broker: Candidate, notes: Notes) -> str:
    """Return the version in the image's tag, or else the one that its Dockerfiles install, or ""."""
    installed = find_installed_version(context, broker)
    if installed is None:
        return read_version(broker.image)
    notes.assume(f"The brokers run RabbitMQ {installed.version}, which {installed.place} names.", subject=BROKER_IMAGE)
    return installed.version


def _separate_hosts(context: ImportContext, brokers: Sequence[Candidate]) -> None:
    """Note that these brokers leave their hosts' networks. Record a problem if they rely on sharing one host."""
    node_hosts = [broker.environment.get("RABBITMQ_NODENAME", "").partition("@")[2] for broker in brokers]
    named_hosts = [*node_hosts, *(peer.host for peer in list_all_peers(brokers))]
    shared_hosts = [host for host in named_hosts if host.startswith(LOOPBACK) or (host and node_hosts.count(host) > 1)]
    if shared_hosts:
        what = f"node names of {join_names(brokers)}"
        expected = "a host for each broker, so that it can be cut off from the others"
        remedy = "in a copy of the project, name each node and peer after its service, as in rabbit@SERVICE"
        context.problems.add(UserInputError(what, f"several nodes on {shared_hosts[0]}", expected, remedy))
    for broker in brokers:
        context.notes.substitute("a network of its own replaces the host's, so that it can be cut off.", broker.name)


def _can_be_separated(broker: Candidate) -> bool:
    """Return whether the broker needs no other container's network."""
    return broker.body.get("network_mode", "bridge") in ("bridge", "default", "host")


def _explain_shared_network(context: ImportContext, brokers: Sequence[Candidate]) -> UserInputError:
    overlay = Overlay(context, "network")
    for broker in brokers:
        overlay.amend(broker.name, network_mode=RESET)
    what = f"network_mode of service {join_names(brokers)}"
    expected = "a network of its own for each broker, so that it can be cut off from the others"
    advice = advise(*overlay.list_steps(), when="to remove it for the test")
    return UserInputError(what, brokers[0].body["network_mode"], expected, [advice])


def _copy_broker(context: ImportContext, broker: Candidate, image: str) -> Service:
    service = _copy(context, broker)
    service = name_broker_files(broker, service, context.notes)
    service = _apply_broker_image(service, image)
    service = enable_management(broker, service, context.notes)
    if "hostname" not in broker.body:
        real_name = "the machine's name" if broker.body.get("network_mode") == "host" else "the container's id"
        context.notes.assume(f"the host name is the service name; Docker would use {real_name}.", broker.name)
    return service


def _apply_broker_image(service: Service, image: str) -> Service:
    """Return the service with the brokers' common image, which it either runs or builds upon."""
    if service.build is None:
        return replace(service, image=image)
    if image and service.build.base != image:
        return replace(service, build=replace_base(service.build, image))
    return service


def import_proxies(context: ImportContext, services: Sequence[Candidate], brokers: ImportedBrokers) -> ImportedProxies:
    """Find the proxies among the services, copy each of them, and choose their common image."""
    amqp_ports = list_amqp_ports(brokers.list_copied(), brokers.copies)
    eligible = [service for service in services if _may_be_proxy(context, service, brokers.candidates)]

    proxies = []
    all_servers = []
    copies = {}
    for service in eligible:
        is_stated = read_stated_role(service, context.overrides.roles) == StatedRole.PROXY
        with context.problems.collecting():
            if not is_stated and not is_proxy(service, brokers.candidates, amqp_ports):
                continue
            servers = list_servers(service, amqp_ports)
            all_servers += servers
            proxies.append(service)

            sidecars = find_sidecars(service, eligible)
            copy = _copy_proxy(context, service, sidecars, brokers.candidates)
            is_only_guessed = not is_stated and not servers
            if is_only_guessed and not service.missing_mounts:  # a missing file may be the one that names the brokers
                require_named_broker(service, brokers.candidates)
            copies[service.name] = copy

    with context.problems.collecting():
        reject_replicas(context, proxies, services, are_brokers=False)

    image = ""  # after a problem, go on with the shipped image
    with context.problems.collecting():
        image = choose_proxy_image({name: copy.service for name, copy in copies.items()})
    return ImportedProxies(candidates=proxies, copies=copies, servers=all_servers, image=image)


def _may_be_proxy(context: ImportContext, service: Candidate, brokers: Sequence[Candidate]) -> bool:
    stated_role = read_stated_role(service, context.overrides.roles)
    if stated_role:
        return stated_role == StatedRole.PROXY
    return all(service.name != broker.name for broker in brokers)


def _copy_proxy(
    context: ImportContext, proxy: Candidate, sidecars: Sequence[Candidate], brokers: Sequence[Candidate]
) -> ProxyCopy:
    """Return the copy of a proxy, which also runs its keepalived if it has one."""
    reject_engine_discovery(proxy, brokers)
    service = _copy(context, proxy)
    if proxy.missing_mounts:  # already reported, and the cause of whatever else is missing
        return ProxyCopy(proxy, service, HAPROXY)

    if not sidecars and not is_keepalived(proxy):
        service, program = prepare_proxy(proxy, service, context.notes)
        return ProxyCopy(proxy, service, program)

    sidecar_copies = [_copy(context, sidecar) for sidecar in sidecars]
    own_keepalived = sidecar_copies[0] if sidecars else service
    service = combine_with_keepalived(proxy, service, sidecar_copies, context.notes)
    service = replace(service, stand_ins=list_stand_ins(sidecars[0] if sidecars else proxy), replaced=own_keepalived)
    note_missing_capability(proxy, sidecars, context.notes)
    return ProxyCopy(candidate=inherit_networking(proxy, sidecars), service=service, program=HAPROXY, sidecars=sidecars)


def _copy(context: ImportContext, service: Candidate) -> Service:
    """Return the private copy of a service, and report the mounted files that are missing."""
    remedy = "create it, or remove the mount"
    if unset_variables := ", ".join(context.project[UNSET]):
        remedy += f"; these variables are not set: {unset_variables}"
    for mount in service.missing_mounts:
        what = f"mount at {mount['target']} of service {service.name}"
        context.problems.add(UserInputError(what, f"no file {mount['source']}", "a file", remedy))
    _report_missing_settings(context, service)
    return copy_service(service.name, service.body, service.project, context.notes)


def _report_missing_settings(context: ImportContext, service: Candidate) -> None:
    """Record a problem for each file of settings that the Dockerfile copies, but that its context lacks."""
    if service.stage is None:
        return
    for step in list_missing_copies(service.stage):
        source = service.stage.build.context / step.pattern
        if source.suffix not in (".conf", ".config", ".cfg"):
            continue
        namesakes = [path for path in context.project_files if path.name == source.name]
        remedy: str | list[Advice] = "create it"
        if len(namesakes) == 1:
            command = Command(f"cp {quote_path(namesakes[0])} {quote_path(source)}")
            remedy = [advise(command, when="if the folder's file of that name is meant")]
        what = f"build in {service.stage.build.context}"
        context.problems.add(UserInputError(what, f"no file {source}", "the file that the Dockerfile copies", remedy))
