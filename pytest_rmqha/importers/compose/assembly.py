"""Builds the ``Deployment`` of a Compose project whose import has found no problem."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.deployment.deployment import Deployment, Service
from pytest_rmqha.formats.config_file import Export
from pytest_rmqha.importers.compose.candidate import Candidate
from pytest_rmqha.importers.compose.containers import describe_containers, list_published_ports, name_unread_settings
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.members.amendment import ORIGIN
from pytest_rmqha.importers.compose.members.job_definitions import find_job_definitions
from pytest_rmqha.importers.compose.members.members import (
    ImportedBrokers,
    ImportedProxies,
    ProxyCopy,
)
from pytest_rmqha.importers.compose.members.proxies import (
    guess_entry_port,
    read_haproxy_version,
)
from pytest_rmqha.importers.compose.members.stand_ins import ProjectServices
from pytest_rmqha.importers.compose.network.absent_names import add_absent_names, find_absent_names
from pytest_rmqha.importers.compose.network.clustering import needs_cookie
from pytest_rmqha.importers.compose.network.network import (
    ComposeNetwork,
)
from pytest_rmqha.importers.compose.omissions import find_skipped_setup, note_omissions
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec, BrokerSpec, Pairs, Topology

_FILES_SUPPLIED_BY_RUN = ("/etc/hosts", "/etc/resolv.conf")


@dataclass(frozen=True)
class ImportedStack:
    """The results of the steps of an import."""

    brokers: ImportedBrokers
    proxies: ImportedProxies
    network: ComposeNetwork
    joined_by: str
    """How the cluster forms: by peer discovery, by a script or by an operator."""
    definitions: Export | None
    """The definitions that rmqha.yaml names."""


def build_deployment(context: ImportContext, services: ProjectServices, stack: ImportedStack) -> Deployment:
    """Return the deployment, with notes on the parts of the project that it leaves out."""
    brokers = stack.brokers
    ignored = _list_ignored_services(services, stack)
    absent_names = find_absent_names(stack.proxies, ignored, stack.network, context.overrides)
    stack = replace(stack, network=add_absent_names(stack.network, absent_names))
    topology = _build_topology(context, stack)
    generates_cookie = needs_cookie(brokers.candidates, brokers.copies, stack.joined_by, context.notes)

    for name in itertools.chain.from_iterable(absent_names.values()):
        context.notes.substitute(f"{name} is not part of the stack; its name leads nowhere.")
    _note_stand_ins(services, ignored, context.notes)
    note_omissions(context.project, context.project_files, ignored, context.overrides, context.notes)

    imported = stack.definitions
    skipped_setup: list[str] = []
    if imported is None:
        imported, skipped_setup = _replace_setup(context, brokers, ignored + services.inactive)

    image_notes = brokers.image_notes
    members = [*brokers.candidates, *stack.proxies.list_copied()]
    return Deployment(
        folder=context.folder,
        topology=topology,
        services=_build_services(stack, generates_cookie=generates_cookie),
        imported=imported,
        is_imported_by_setup=imported is not stack.definitions,
        version=brokers.image_choice.version,
        needs_cookie=generates_cookie,
        differences=image_notes.differences + context.notes.differences,
        ignored=tuple(f"service {service.name}" for service in ignored),
        skipped_setup=tuple(skipped_setup),
        containers=describe_containers(context, members),
        published_ports=tuple(list_published_ports(context, members)),
        separated_members=frozenset(member.name for member in members if ORIGIN in member.body),
        unread_settings={broker.name: name_unread_settings(broker) for broker in brokers.candidates},
        absent_names=absent_names,
        haproxy_version=read_haproxy_version(stack.proxies.candidates),
    )


def _replace_setup(
    context: ImportContext, brokers: ImportedBrokers, not_run: Sequence[Candidate]
) -> tuple[Export | None, list[str]]:
    """Return the definitions that the run imports in place of the project's set-up, and what it lacks of that."""
    setup = find_skipped_setup(brokers.candidates, brokers.copies, not_run, context.project_files)
    definitions = find_job_definitions(context.absolute_folder, setup.text_by_source, setup.exports, not_run)
    if definitions is None:
        return None, [*setup.text_by_source, *setup.exports]
    name = definitions.file.origin.relative_to(context.absolute_folder)
    context.notes.substitute(f"The run imports {name}, in place of {format_list(definitions.importers)}.")
    return definitions.file, definitions.skipped_setup


def _list_ignored_services(services: ProjectServices, stack: ImportedStack) -> list[Candidate]:
    """Return the services that Compose would start, but a run does not."""
    copied_names = {*stack.brokers.copies, *stack.proxies.copies}
    for proxy in stack.proxies.copies.values():
        copied_names.update(sidecar.name for sidecar in proxy.sidecars)
    return [service for service in services.active if service.name not in copied_names]


def _note_stand_ins(services: ProjectServices, ignored: Sequence[Candidate], notes: Notes) -> None:
    for service in services.active:
        if service not in ignored:
            for sentence in services.stand_in_notes[service.name]:
                notes.assume(sentence, service.name)


def _build_topology(context: ImportContext, stack: ImportedStack) -> Topology:
    network = stack.network
    images = {"broker": stack.brokers.image_choice.image, "balancer": stack.proxies.image}
    return Topology(
        name=context.folder.resolve().name,
        brokers=tuple(_build_broker_spec(broker, stack) for broker in stack.brokers.candidates),
        balancers=tuple(_build_balancer_spec(proxy, stack) for proxy in stack.proxies.copies.values()),
        vip=network.vip,
        subnet=network.subnet,
        gateway=network.gateway,
        network="stack",
        images=tuple((role, image) for role, image in images.items() if image),
        declared_hosts=tuple(network.hosts.values()),
        other_subnets=network.other_subnets,
        stated_networks=network.stated_networks,
        joined_by=stack.joined_by,
        entry_port=_choose_entry_port(context, stack.proxies),
        is_sealed=True,
    )


def _build_broker_spec(broker: Candidate, stack: ImportedStack) -> BrokerSpec:
    host = stack.network.hosts[broker.name]
    environment = _list_variables(broker, stack.brokers.copies[broker.name])
    return BrokerSpec(
        service=broker.name,
        hostname=host.name,
        address=host.address,
        environment=environment,
        has_fixed_address=bool(broker.addresses) or broker.body.get("network_mode") == "host",
    )


def _build_balancer_spec(proxy: ProxyCopy, stack: ImportedStack) -> BalancerSpec:
    host = stack.network.hosts[proxy.candidate.name]
    return BalancerSpec(
        service=proxy.candidate.name,
        hostname=host.name,
        address=host.address,
        nofile=proxy.candidate.nofile,
        environment=_list_variables(proxy.candidate, proxy.service),
        program=proxy.program,
        publishes_ports=bool(proxy.candidate.body.get("ports")),
        is_address_stated=host.address in proxy.candidate.addresses.values(),
    )


def _list_variables(original: Candidate, copy: Service) -> Pairs:
    """Return all variables of a container. Those that its Dockerfile sets are known only to the original."""
    variables = {**original.environment, **copy.settings.get("environment", {})}
    return tuple(variables.items())


def _choose_entry_port(context: ImportContext, proxies: ImportedProxies) -> int | None:
    """Return the AMQP port of a proxy other than HAProxy. That of HAProxy is read from its files later."""
    if context.overrides.entry_port:
        return context.overrides.entry_port
    for proxy in proxies.copies.values():
        if proxy.program != HAPROXY:
            return guess_entry_port(proxy.candidate, context.notes)
    return None


def _build_services(stack: ImportedStack, *, generates_cookie: bool) -> dict[str, Service]:
    copies = dict(stack.brokers.copies)
    for name, proxy in stack.proxies.copies.items():
        copies[name] = proxy.service
    return {
        name: _adapt_to_run(copy, members=copies.keys(), generates_cookie=generates_cookie)
        for name, copy in copies.items()
    }


def _adapt_to_run(service: Service, members: Collection[str], *, generates_cookie: bool) -> Service:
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

    files = tuple(file for file in service.files if file.target not in _FILES_SUPPLIED_BY_RUN)
    return replace(service, settings=settings, files=files)
