"""Imports the files of servers: a folder per host with a copy of ``/etc``, or a flat folder.

The copy's main values have these sources:

- hosts: the sub-folders, ``/etc/hostname``, peer discovery and the balancer's servers;
- addresses: ``/etc/hosts``, HAProxy's ``server`` and ``bind`` lines, and keepalived's unicast addresses;
- RabbitMQ's version: the export, or the one series that scripts and variables name;
- definitions: what the brokers load at boot, and an export;
- how the cluster forms: peer discovery with ``classic_config``;
- HAProxy's variables: ``/etc/default/haproxy``, ``/etc/sysconfig/haproxy``, and the unit with its drop-ins.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import Draft, VerifyCommand
from pytest_rmqha.deployment.deployment import BrokerSoftware, Deployment, Service
from pytest_rmqha.deployment.facts.local_proxies import find_foreign_vip
from pytest_rmqha.deployment.files.accounts import list_named_accounts
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, Export
from pytest_rmqha.formats.keepalived.vrrp import SCRIPT_ACCOUNT
from pytest_rmqha.formats.nginx.nginx_streams import find_forwarded
from pytest_rmqha.importers.common.discovery import find_peers, reject_external_discovery, strip_domain
from pytest_rmqha.importers.common.listing import list_folder
from pytest_rmqha.importers.common.manual_setup import find_settings_edits, find_setup_files
from pytest_rmqha.importers.common.network import find_vip_interface, list_mergeable_interfaces
from pytest_rmqha.importers.common.versions import find_named_version
from pytest_rmqha.importers.importer import ImportRefused, Source
from pytest_rmqha.importers.kubernetes.search import explain_other_cluster
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import DEBIAN, FILE_NAME, StatedRole
from pytest_rmqha.importers.refusals.templates import reject_templates
from pytest_rmqha.importers.refusals.unreadable_lines import find_unreadable_lines
from pytest_rmqha.importers.refusals.unsupported import ADVISED_BROKERS, explain_missing_brokers
from pytest_rmqha.importers.servers.additions import (
    add_management_plugin,
    list_broker_folders,
    list_haproxy_folders,
    list_script_folders,
)
from pytest_rmqha.importers.servers.folder.archives import reject_archives
from pytest_rmqha.importers.servers.folder.cookies import find_odd_cookies
from pytest_rmqha.importers.servers.folder.exports import find_export
from pytest_rmqha.importers.servers.folder.layout import read_layout
from pytest_rmqha.importers.servers.members.brokers import add_brokers
from pytest_rmqha.importers.servers.members.hosts import build_hosts
from pytest_rmqha.importers.servers.members.members import DraftMember, Members
from pytest_rmqha.importers.servers.members.namesakes import add_namesakes
from pytest_rmqha.importers.servers.members.network import ServerNetwork, assign_addresses
from pytest_rmqha.importers.servers.members.proxies import add_proxies, settle_proxies
from pytest_rmqha.importers.servers.nginx import adapt_nginx_files, blank_default_site
from pytest_rmqha.importers.servers.overrides import find_ineffective_keys
from pytest_rmqha.importers.servers.targets import find_open_targets
from pytest_rmqha.model.findings.difference import BALANCER_IMAGE, BROKER_VERSION, Effect
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import (
    AMQP,
    BY_DISCOVERY,
    BY_OPERATOR,
    HAPROXY,
    Account,
    BalancerSpec,
    BrokerSpec,
    HostSpec,
    ServerFacts,
    ServiceEndpoint,
    Topology,
)

NGINX_IMAGE = "nginx:stable"


def import_servers(source: Source) -> Deployment:
    """Derive a deployment from server files. Raise UserInputError with everything that keeps it from being tested."""
    problems = Problems()
    notes = Notes()
    ignored = source.overrides.list_names(StatedRole.IGNORE)
    layout = read_layout(list_folder(source.folder.resolve()), source.overrides, problems)
    reject_templates(layout)

    draft = None
    members = None
    with problems.collecting():
        reject_archives(layout, ignored, notes)
        members = Members(layout, source.overrides, problems, notes, is_copy=source.is_copy)
        members = _find_members(members)
        if members.brokers:
            network = assign_addresses(members)
            draft = _build_deployment(members, network)
            for error in find_ineffective_keys(members, draft):
                problems.add(error)
            if not source.is_copy:
                for error in find_open_targets(members, network, draft):
                    problems.add(error)

    if problems and members:
        _reject_unreadable_lines(members)
    _raise_problems(problems, draft)
    assert draft is not None  # otherwise there was a problem
    return draft


def _find_members(members: Members) -> Members:
    """Return the brokers and the proxies. Record a problem if there is no broker."""
    _add_members(members)
    if members.brokers:
        return members
    layout = members.layout
    error = explain_missing_brokers(layout)
    members.problems.add(error)
    advises_names = isinstance(error.advice[0].steps[0], Draft)
    if not layout.shared.main or not advises_names:
        return members

    # The error advises naming the brokers in rmqha.yaml. Go on as if that had been done, to find the other problems.
    advised_roles = dict.fromkeys(ADVISED_BROKERS, StatedRole.BROKER)
    overrides = replace(members.overrides, roles={**members.overrides.roles, **advised_roles})
    advised = Members(layout, overrides, members.problems, members.notes, is_copy=members.is_copy)
    _add_members(advised)
    return advised


def _add_members(members: Members) -> None:
    add_proxies(members)  # first, because their servers are a source of brokers
    add_brokers(members)
    settle_proxies(members)
    add_namesakes(members)


def _reject_unreadable_lines(members: Members) -> None:
    unreadable = Problems()
    for error in find_unreadable_lines(broker.files for broker in members.brokers):
        unreadable.add(error)
    unreadable.raise_if_any()


def _raise_problems(problems: Problems, draft: Deployment | None) -> None:
    """Raise the problems, if there are any, together with the draft if the import got that far."""
    try:
        problems.raise_if_any()
    except UserInputError as error:
        names_other_folder = any(isinstance(step, VerifyCommand) for advice in error.advice for step in advice.steps)
        if draft is None or names_other_folder:  # the draft shows nothing about that folder
            raise
        refusal = ImportRefused(*error.args, overridable=error.overridable, code=error.code)
        refusal.advice = error.advice
        refusal.locations = error.locations
        refusal.problems = problems
        refusal.draft = draft
        raise refusal from None


def _build_deployment(members: Members, network: ServerNetwork) -> Deployment:
    overrides = members.overrides
    listing = members.layout.listing
    hosts = build_hosts(members, network)

    # An unreadable export ends the import. A draft without it would seem to lack a version, too.
    broker_files = [broker.files for broker in members.brokers]
    export, exported_version = find_export(members.layout, overrides.definitions, broker_files, members.problems)

    service_names = _name_services(members)
    services = _build_services(members, service_names, export)
    topology = _build_topology(members, service_names, network, hosts)
    _note_defaults(members, topology)
    if ports := find_foreign_vip(topology, {name: member.files for member, name in service_names.items()}):
        members.notes.assume(
            f"Clients use {ports[0].host}, the only address at which the proxies accept AMQP. No host has it, so "
            "something that is not in the folder, such as Pacemaker, manages it. A run cannot reach it: add "
            "keepalived.conf if the servers have one, or bind * to test the proxies without that address."
        )
    version = _choose_version(members, exported_version)
    if exported_version and export is None and not overrides.version and members.is_copy:
        members.notes.assume(
            f"The brokers still run RabbitMQ {version}, from which their definitions were exported. "
            f"If they do not, state 'version:' in {FILE_NAME}.",
            subject=BROKER_VERSION,
        )

    used_paths = {*members.used, listing.folder / FILE_NAME}
    if export:
        used_paths.add(export.origin)
    return Deployment(
        folder=listing.folder,
        topology=topology,
        services=services,
        imported=export,
        version=version,
        differences=members.notes.differences,
        skipped_setup=() if export else _list_skipped_setup(members),
        software=BrokerSoftware.DEBIAN_PACKAGE if overrides.build == DEBIAN else BrokerSoftware.UPSTREAM_PACKAGE,
        ignored=listing.summarise_unused(used_paths),
        sysctl_files={service_names[proxy]: proxy.tree.read_sysctl_files() for proxy in members.proxies},
        odd_cookies=find_odd_cookies(members) if members.is_copy else {},
        hosts_files=members.map_hosts_files(),
        unread_settings=_name_unread_settings(members, topology),
    )


def _name_unread_settings(members: Members, topology: Topology) -> dict[str, str]:
    """Name the brokers for which the folder has no settings. Their servers may have some."""
    brokers = zip(members.brokers, topology.brokers, strict=True)
    return {spec.service: "/etc/rabbitmq of the servers" for broker, spec in brokers if not broker.has_settings}


def _choose_version(members: Members, exported_version: str) -> str:
    """Return the stated or the exported version, or else the one that the folder's scripts install."""
    stated_version = members.overrides.version
    if stated_version and exported_version.startswith(f"{stated_version}."):  # the export adds the patch release
        return exported_version
    named = None if exported_version or not members.is_copy else find_named_version(members.layout.list_loose_files())
    if named is None or explain_other_cluster(members.layout.listing.folder):  # it may be that cluster's version
        return stated_version or exported_version
    if not stated_version:
        members.notes.assume(
            f"The brokers run RabbitMQ {named.version}, which {named.place} names.", subject=BROKER_VERSION
        )
    elif parse_version(stated_version)[:2] != parse_version(named.version)[:2]:
        members.notes.substitute(f"RabbitMQ {stated_version} replaces {named.version}, which {named.place} names.")
    return stated_version or named.version


def _name_services(members: Members) -> dict[DraftMember, str]:
    """Name each service after its host. A proxy beside a broker is HOST-proxy."""
    names: dict[DraftMember, str] = {}
    for number, member in enumerate(members.everyone, start=1):
        neighbours = [name for other, name in names.items() if other.address == member.address]
        name = f"{neighbours[0]}-proxy" if neighbours else strip_domain(member.hostname).lower()
        if name in names.values():
            name += f"-{number}"
        names[member] = name
    return names


def _build_services(members: Members, names: Mapping[DraftMember, str], export: Export | None) -> dict[str, Service]:
    """Return the service of each member. A broker that is given the management plugin may also get variables."""
    services = {}
    given_management = []
    for broker in members.brokers:
        files = list(broker.files)
        if export is not None:  # the run imports it, so the broker needs no copy
            files = [file for file in files if file.content != export.content]
        with members.problems.collecting():
            reject_external_discovery(broker.files)
            if with_management := add_management_plugin(files):
                files = with_management.files
                broker.variables = with_management.variables
                given_management.append(names[broker])
        files.extend(list_broker_folders(broker.files))
        services[names[broker]] = _build_service(broker, files)

    for proxy in members.proxies:
        services[names[proxy]] = _build_proxy_service(proxy, members.notes)

    if given_management:
        brokers = ", ".join(given_management)
        members.notes.substitute(f"The management plugin is enabled on {brokers}; the tests need it.")
    return services


def _build_proxy_service(proxy: DraftMember, notes: Notes) -> Service:
    if proxy.is_haproxy:
        haproxy_folders = list(list_haproxy_folders(proxy.sections))
        script_folders = list_script_folders(proxy.files, haproxy_folders)
        return _build_service(proxy, [*proxy.files, *haproxy_folders, *script_folders])
    files = adapt_nginx_files(proxy.files, notes)
    files += blank_default_site(files, notes)
    return _build_service(proxy, files, NGINX_IMAGE)


def _build_service(member: DraftMember, files: Sequence[ConfigFile], image: str = "") -> Service:
    settings = {"environment": member.variables} if member.variables else {}
    return Service(image=image, settings=settings, files=tuple(files))


def _build_topology(
    members: Members, names: Mapping[DraftMember, str], network: ServerNetwork, hosts: tuple[HostSpec, ...]
) -> Topology:
    uses_nginx = any(not proxy.is_haproxy for proxy in members.proxies)
    hostname_by_address = {host.address: host.name for host in hosts}
    brokers = tuple(
        BrokerSpec(
            service=names[broker],
            hostname=broker.hostname,
            address=broker.address,
            environment=tuple(broker.variables.items()),
        )
        for broker in members.brokers
    )
    balancers = tuple(
        BalancerSpec(
            service=names[proxy],
            hostname=hostname_by_address[proxy.address],
            address=proxy.address,
            environment=tuple(proxy.variables.items()),
            program="nginx" if uses_nginx else HAPROXY,
            has_script_account=proxy.tree.has_account(SCRIPT_ACCOUNT) if proxy.vrrp_statements else None,
            server=None if uses_nginx else _describe_server(proxy, network.vip),
            is_address_stated=not proxy.has_chosen_address,
        )
        for proxy in members.proxies
    )
    return Topology(
        name=members.layout.listing.folder.name,
        brokers=brokers,
        balancers=balancers,
        vip=network.vip,
        subnet=network.subnet,
        gateway=network.gateway,
        network="stack",
        images=(("balancer", NGINX_IMAGE),) if uses_nginx else (),
        declared_hosts=hosts,
        other_subnets=network.other_subnets,
        stated_networks=network.stated_networks,
        joined_by=BY_DISCOVERY if _has_discovery(members.brokers) else BY_OPERATOR,
        entry_port=_choose_nginx_port(members) if uses_nginx else members.overrides.entry_port,
        is_sealed=True,
    )


def _describe_server(proxy: DraftMember, vip: str | None) -> ServerFacts:
    interface = find_vip_interface(vip, proxy.vrrp_statements)
    further_interfaces = list_mergeable_interfaces(vip, proxy.vrrp_statements)
    accounts = {Account(named.name, named.is_group) for named in list_named_accounts(proxy.files)}
    exists = {account: proxy.tree.has_account(account.name, account.is_group) for account in accounts}
    return ServerFacts(
        present_accounts=frozenset(account for account in accounts if exists[account] is True),
        absent_accounts=frozenset(account for account in accounts if exists[account] is False),
        merged_interfaces=tuple((name, interface) for name in further_interfaces),
        keepalived_restart=proxy.tree.read_keepalived_restart(),
        exported_variables=proxy.tree.read_haproxy_environment(proxy.hostname).exported,
    )


def _choose_nginx_port(members: Members) -> int:
    """Return the stated port, or else one that leads to the brokers: preferably 5672, or else one without TLS."""
    if members.overrides.entry_port:
        return members.overrides.entry_port
    listeners = members.list_amqp_listeners()
    endpoints = [endpoint for proxy in members.proxies for endpoint in find_forwarded(proxy.files, listeners)]
    return min(endpoints, key=_rank_endpoint, default=AMQP).port


def _rank_endpoint(endpoint: ServiceEndpoint) -> tuple[bool, bool]:
    """Sort the default port first, and then ports without TLS."""
    return endpoint.port != AMQP.port, endpoint.tls


def _has_discovery(brokers: Sequence[DraftMember]) -> bool:
    """Return whether the files form the cluster, which a broker without settings would never join."""
    return all(broker.has_settings for broker in brokers) and any(find_peers(broker.files) for broker in brokers)


def _note_defaults(members: Members, topology: Topology) -> None:
    """Note what the run chooses because the files do not state it."""
    notes = members.notes
    for root, host_roots in members.layout.hosts_by_shared_root.items():
        notes.assume(
            f"{root} is no host, but holds shared files, because it completes {format_list(host_roots)}. "
            f"If it is a host, state its role in {FILE_NAME}."
        )
    if NGINX_IMAGE in dict(topology.images).values():
        notes.substitute(f"nginx runs from the image {NGINX_IMAGE}.", subject=BALANCER_IMAGE)
    unconfigured = ", ".join(broker.hostname for broker in members.brokers if not broker.has_settings)
    if unconfigured:
        notes.assume(f"The folder has no RabbitMQ settings for {unconfigured}, so RabbitMQ's defaults apply.")
    edits = format_list(find_settings_edits(members.layout.list_loose_files()))
    if edits and members.is_copy:
        notes.assume(
            f"The servers' files are those in the folder, although a script writes them ({edits}). "
            "What it writes is NOT TESTED. To test the result, run rmqha collect.",
            effect=Effect.UNTESTED,
        )
    if topology.joined_by == BY_OPERATOR and len(topology.brokers) > 1:
        notes.assume("The brokers are joined with rabbitmqctl join_cluster, as an operator would join them.")
    if topology.entry_port and not members.overrides.entry_port:
        notes.assume(f"Clients reach nginx on port {topology.entry_port}; entry_port in rmqha.yaml states another.")


def _list_skipped_setup(members: Members) -> tuple[str, ...]:
    unused = {name: path for name, path in members.layout.list_loose_files().items() if path not in members.used}
    has_definitions = any(find_boot_definitions(broker.files) for broker in members.brokers)
    return tuple(find_setup_files(unused, has_definitions=has_definitions))
