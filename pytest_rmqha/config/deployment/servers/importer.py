"""Imports the files of servers: a folder per host with a copy of ``/etc``, or a flat folder."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.config.deployment.discovery import find_peers, reject_external_discovery
from pytest_rmqha.config.deployment.listing import list_folder
from pytest_rmqha.config.deployment.manual_setup import find_setup_files
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import DEBIAN, FILE_NAME, Overrides
from pytest_rmqha.config.deployment.problems import Problems
from pytest_rmqha.config.deployment.servers.archives import reject_archives
from pytest_rmqha.config.deployment.servers.files import (
    add_management_plugin,
    find_export,
    list_broker_folders,
    list_haproxy_folders,
)
from pytest_rmqha.config.deployment.servers.layout import read_layout
from pytest_rmqha.config.deployment.servers.members import DraftMember, Members
from pytest_rmqha.config.deployment.servers.network import ServerNetwork
from pytest_rmqha.config.deployment.servers.nginx import adapt_nginx_files, blank_default_site
from pytest_rmqha.config.deployment.servers.overrides import find_ineffective_keys
from pytest_rmqha.config.deployment.unsupported import explain_missing_brokers, reject_templates
from pytest_rmqha.config.loading.nginx_streams import find_forwarded
from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.rabbitmq.listeners import amqp_ports
from pytest_rmqha.config.source.deployment import Deployment, Service
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import (
    AMQP,
    BY_DISCOVERY,
    BY_OPERATOR,
    HAPROXY,
    BalancerSpec,
    BrokerSpec,
    ServiceEndpoint,
    Topology,
)

NGINX_IMAGE = "nginx:stable"
NGINX_NOTE = f"nginx runs from the image {NGINX_IMAGE}."
ADVISED_ROLES = dict.fromkeys(("mq1", "mq2", "mq3"), "broker")


class ImportRefused(UserInputError):
    """The ``problems`` of an import, with a ``draft`` in which the caller can look for further ones."""

    problems: Problems
    draft: Deployment


def import_servers(folder: Path, overrides: Overrides) -> Deployment:
    """Derive a deployment from server files. Raise UserInputError with everything that keeps it from being tested."""
    problems, notes, draft = Problems(), Notes(), None
    ignored = [name for name, role in overrides.roles.items() if role == "ignore"]
    layout = read_layout(list_folder(folder.resolve()), ignored, problems)
    reject_templates(layout)
    with problems.collecting():
        reject_archives(layout, ignored, notes)
        members = Members(layout, overrides, problems, notes)
        if not members.brokers:
            problems.add(explain_missing_brokers(layout))
        if not members.brokers and layout.shared.main:  # go on as if the advice had been followed
            members = Members(layout, replace(overrides, roles={**overrides.roles, **ADVISED_ROLES}), problems, notes)
        if members.brokers:
            draft = _build_deployment(members)
            for error in find_ineffective_keys(members, draft):
                problems.add(error)
    try:
        problems.raise_if_any()
    except UserInputError as error:
        if draft is None:
            raise
        refusal = ImportRefused(*error.args)
        refusal.problems, refusal.draft = problems, draft
        raise refusal from None
    assert draft is not None
    return draft


def _build_deployment(members: Members) -> Deployment:
    layout, overrides, problems = members.layout, members.overrides, members.problems
    listing, folder = layout.listing, layout.listing.folder
    network = ServerNetwork(members)
    hosts = network.build_hosts()
    export, version = None, ""
    with problems.collecting():
        export, version = find_export(layout, overrides.definitions, [broker.files for broker in members.brokers])
    names = _name_services(members)
    services, extended = {}, []
    for broker in members.brokers:
        files = [file for file in broker.files if export is None or file.content != export.content]
        with problems.collecting():
            reject_external_discovery(broker.files)
            if added := add_management_plugin(files):
                files, broker.variables = added
                extended.append(names[broker])
        services[names[broker]] = _build_service(broker, Service(files=(*files, *list_broker_folders(broker.files))))
    for proxy in members.proxies:
        files = [*proxy.files, *list_haproxy_folders(proxy.sections)]
        if not proxy.sections:
            files = list(adapt_nginx_files(files, members.notes))
            files += blank_default_site(files, members.notes)
        services[names[proxy]] = _build_service(
            proxy, Service("" if proxy.sections else NGINX_IMAGE, files=tuple(files))
        )

    is_nginx = any(not proxy.sections for proxy in members.proxies)
    hostnames = {host.address: host.name for host in hosts}
    topology = Topology(
        folder.name,
        tuple(
            BrokerSpec(names[b], b.hostname, b.address, environment=(*b.variables.items(),)) for b in members.brokers
        ),
        tuple(
            BalancerSpec(
                names[p],
                hostnames[p.address],
                p.address,
                environment=(*p.variables.items(),),
                program="nginx" if is_nginx else HAPROXY,
            )
            for p in members.proxies
        ),
        network.vip,
        str(network.pool.subnet),
        network.gateway,
        "stack",
        images=(("balancer", NGINX_IMAGE),) if is_nginx else (),
        declared_hosts=hosts,
        other_subnets=network.pool.other_subnets,
        joined_by=BY_DISCOVERY if _has_discovery(members.brokers) else BY_OPERATOR,
        entry_port=overrides.entry_port or _choose_nginx_port(members) if is_nginx else None,
        is_sealed=True,
    )
    notes = _complete_notes(members, topology, extended)
    unused = {name: path for name, path in layout.list_loose_files().items() if path not in members.used}
    has_definitions = any(find_boot_definitions(broker.files) for broker in members.brokers)
    return Deployment(
        folder,
        topology,
        services,
        imported=export,
        version=overrides.version or version,
        assumptions=notes.assumptions,
        substitutions=notes.substitutions,
        skipped_setup=() if export else tuple(find_setup_files(unused, has_definitions=has_definitions)),
        is_from_servers=True,
        runs_debian_build=overrides.build == DEBIAN,
        image_notes={"balancer": (NGINX_NOTE,)},
        ignored=listing.summarise_unused({*members.used, folder / FILE_NAME, *([export.origin] if export else [])}),
    )


def _choose_nginx_port(members: Members) -> int:
    listeners = [ServiceEndpoint(port) for port in amqp_ports(broker.files for broker in members.brokers)]
    ways = [way for proxy in members.proxies for way in find_forwarded(proxy.files, listeners)]
    return min(ways, key=lambda way: (way.port != AMQP.port, way.tls), default=AMQP).port


def _name_services(members: Members) -> dict[DraftMember, str]:
    """Name each service after its host. A proxy beside a broker is HOST-proxy."""
    names: dict[DraftMember, str] = {}
    for member in (*members.brokers, *members.proxies):
        beside = next((name for other, name in names.items() if other.address == member.address), "")
        name = f"{beside}-proxy" if beside else member.hostname.partition(".")[0].lower()
        names[member] = f"{name}-{len(names) + 1}" if name in names.values() else name
    return names


def _build_service(member: DraftMember, service: Service) -> Service:
    return replace(service, settings={"environment": member.variables}) if member.variables else service


def _has_discovery(brokers: Sequence[DraftMember]) -> bool:
    """Return whether the files form the cluster, which a broker without settings would never join."""
    return all(read_settings(one.files).files for one in brokers) and any(find_peers(one.files) for one in brokers)


def _complete_notes(members: Members, topology: Topology, extended: Sequence[str]) -> Notes:
    notes = members.notes
    if extended:
        notes.substitute(f"The management plugin is enabled on {', '.join(extended)}; the tests need it.")
    if topology.images:
        notes.substitute(NGINX_NOTE)
    if bare := [broker.hostname for broker in members.brokers if not read_settings(broker.files).files]:
        notes.assume(f"The folder has no RabbitMQ settings for {', '.join(bare)}, so RabbitMQ's defaults apply.")
    if topology.joined_by == BY_OPERATOR and len(topology.brokers) > 1:
        notes.assume("The brokers are joined with rabbitmqctl join_cluster, as an operator would join them.")
    if topology.entry_port and not members.overrides.entry_port:
        notes.assume(f"Clients reach nginx on port {topology.entry_port}; entry_port in rmqha.yaml states another.")
    return notes
