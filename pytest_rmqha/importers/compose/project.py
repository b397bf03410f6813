"""Imports the brokers and proxies of a Compose project as a deployment.

Each service of the project is a ``Candidate``. Those that turn out to be brokers or proxies are the *members*, of which
a run starts private copies. Most steps record their problem and go on, so that the user sees all problems at once.

A service that looks like a spare broker needs a role in ``rmqha.yaml``, because it would count towards a majority. The
copy's main values have these sources:

- hosts: each service's image or Dockerfile, mounts, command and ports;
- addresses: ``ipv4_address``, ``extra_hosts``, and keepalived's ``unicast_src_ip``;
- RabbitMQ's version: the image, or the Dockerfile that installs it;
- definitions: what the brokers load at boot, or else the one file that a job, a script or a README imports;
- how the cluster forms: peer discovery, or a start script that runs ``join_cluster``;
- HAProxy's variables: the service's environment.
"""

from __future__ import annotations

import copy
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.base.problems import Problems, SeveralProblems
from pytest_rmqha.base.text.advice import (
    NewFile,
    advise,
    verify_command,
)
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.syntax import NAME_A_DEPLOYMENT
from pytest_rmqha.formats.config_file import Export, find_file
from pytest_rmqha.formats.keepalived.parser import Statement
from pytest_rmqha.importers.common.accounting import describe_unserved_brokers
from pytest_rmqha.importers.common.discovery import HostReference, strip_domain
from pytest_rmqha.importers.common.listing import list_near_top
from pytest_rmqha.importers.common.network import read_instances
from pytest_rmqha.importers.compose.assembly import ImportedStack, build_deployment
from pytest_rmqha.importers.compose.candidate import Candidate, join_names
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.bitnami import translate_bitnami
from pytest_rmqha.importers.compose.images.own_image import replace_old_image
from pytest_rmqha.importers.compose.members.brokers import list_amqp_ports
from pytest_rmqha.importers.compose.members.job_definitions import read_export
from pytest_rmqha.importers.compose.members.members import (
    ImportedBrokers,
    ImportedProxies,
    import_brokers,
    import_proxies,
)
from pytest_rmqha.importers.compose.members.per_server import combine_servers, repeat_for_each_server
from pytest_rmqha.importers.compose.members.proxies import find_vip
from pytest_rmqha.importers.compose.members.replicas import reject_replicas
from pytest_rmqha.importers.compose.members.stand_ins import ProjectServices, read_services
from pytest_rmqha.importers.compose.network.clustering import find_join_method
from pytest_rmqha.importers.compose.network.membership import reject_doubtful_brokers
from pytest_rmqha.importers.compose.network.network import (
    ComposeNetwork,
    plan_network,
    require_common_networks,
)
from pytest_rmqha.importers.compose.network.peers import (
    find_unknown_hosts,
    find_unserved_brokers,
    is_called,
    list_all_peers,
)
from pytest_rmqha.importers.compose.network.unknown_hosts import explain_unknown_hosts, export_profiles
from pytest_rmqha.importers.compose.overrides import (
    find_ineffective_hosts,
    find_ineffective_roles,
    find_ineffective_settings,
)
from pytest_rmqha.importers.compose.roles import advise_broker_roles, find_brokers
from pytest_rmqha.importers.compose.selection.choices import SeparateServers
from pytest_rmqha.importers.compose.selection.files import FOLDER, read_project
from pytest_rmqha.importers.compose.selection.related_files import add_related_files
from pytest_rmqha.importers.compose.selection.search import find_compose_files
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import Overrides, StatedRole, draft_roles
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import BY_OPERATOR


def import_compose_project(source: Source) -> Deployment | None:
    """Import the project of the named file, or else the one in the folder, if there is one."""
    notes = Notes()
    if source.file:
        files = _complete_project(source.file, source.overrides, notes)
    else:
        try:
            files = find_compose_files(source.folder, source.overrides, notes)
        except SeparateServers as refusal:
            return _import_separate_servers(source, refusal, notes)
    if not files:
        return None
    deployment = import_compose(source.folder, files, source.overrides, notes)
    return replace(deployment, main_file=files[-1], project_files=tuple(files))


def _import_separate_servers(source: Source, refusal: SeparateServers, notes: Notes) -> Deployment:
    project = combine_servers([outline.brokers[0] for outline in refusal.projects], source.overrides.roles)
    if project is None:
        raise refusal
    names = format_list([outline.format_name(source.folder) for outline in refusal.projects])
    notes.substitute(f"The copy runs the projects of the servers as one: {names}.")
    files = [file for outline in refusal.projects for file in outline.files]
    deployment = _import_amended(source.folder, files, project, source.overrides, notes, refusal=refusal)
    return replace(deployment, project_files=tuple(files))


def _complete_project(file: Path, overrides: Overrides, notes: Notes) -> tuple[Path, ...]:
    """Return the files of the project that one Compose file stands for."""
    if overrides.compose:
        files = tuple(file.parent / name for name in overrides.compose)
        if file not in files:
            what = f"compose in {overrides.locate('compose')}"
            remedy = [advise(verify_command(file.parent), when="to test the listed files")]
            raise UserInputError(
                what,
                format_list(overrides.compose),
                f"a list with {file.name}",
                remedy,
                note="Otherwise, remove the key",
            )
    else:
        files = add_related_files(file, overrides)
        if len(files) > 1:
            names = " + ".join(path.name for path in files)
            notes.assume(f"{file.name} is incomplete, so the project is {names}.")
    return files


def import_compose(folder: Path, files: Sequence[Path], overrides: Overrides, notes: Notes | None = None) -> Deployment:
    """Return the private copy of the project's brokers and proxies. Raise UserInputError with all problems."""
    return _import_amended(folder, files, read_project(files, strict=False), overrides, notes or Notes())


def _import_amended(
    folder: Path,
    files: Sequence[Path],
    project: Mapping[str, Any],
    overrides: Overrides,
    notes: Notes,
    *,
    refusal: UserInputError | None = None,
) -> Deployment:
    """Import a project, and begin again whenever a step offers to amend it.

    ``refusal`` is the first one that an amendment has answered. Its advice makes the same change in a file, which the
    user needs if a later problem takes a file too: that could not refer to services that exist only in memory.
    """
    absolute_folder = os.path.normpath(folder.absolute())
    context = ImportContext(
        folder=folder,
        compose_files=files,
        project={**project, FOLDER: absolute_folder},
        project_files=list(list_near_top(Path(absolute_folder))),
        overrides=overrides,
        notes=copy.deepcopy(notes),
        problems=Problems(),
    )
    services = read_services(context)
    try:
        stack = _import_stack(context, services)
    except UserInputError as error:
        if not context.amendments:
            if refusal and _advises_file(error):
                raise refusal from None
            raise
        amended = context.amendments[0].apply(project, notes)
        return _import_amended(folder, files, amended, overrides, notes, refusal=refusal or error)
    return build_deployment(context, services, stack)


def _advises_file(error: UserInputError) -> bool:
    errors = error.errors if isinstance(error, SeveralProblems) else [error]
    alternatives = [advice for problem in errors for advice in problem.advice]
    return any(isinstance(step, NewFile) for advice in alternatives for step in advice.steps)


def _import_stack(context: ImportContext, services: ProjectServices) -> ImportedStack:
    """Find, copy and check the members. Raise UserInputError if any step has recorded a problem."""
    brokers = import_brokers(context, _select_brokers(context, services))
    joined_by = None
    with context.problems.collecting():
        joined_by = find_join_method(context, brokers.list_copied(), brokers.copies)

    proxies = import_proxies(context, services.active, brokers)

    with context.problems.collecting():
        require_common_networks(brokers.candidates, proxies.list_copied())

    network = None
    with context.problems.collecting():
        network = _plan_network(context, brokers, proxies)

    definitions = None
    with context.problems.collecting():
        definitions = _read_definitions(context)

    # The brokers must be exactly the hosts that the proxies and the brokers' own files name.
    references = list(proxies.servers)
    with context.problems.collecting():
        references += list_all_peers(brokers.candidates)
        addresses = _list_known_addresses(context.overrides, network)
        unknown_hosts = find_unknown_hosts(references, brokers.candidates + proxies.candidates, addresses)
        _reject_unknown_hosts(context, unknown_hosts, services, brokers, proxies)
        is_joined_by_run = joined_by == BY_OPERATOR
        reject_doubtful_brokers(brokers.candidates, references, context.overrides, is_joined_by_run=is_joined_by_run)
    _check_overrides(context, brokers.candidates, proxies, references)

    context.problems.raise_if_any()
    assert network is not None and joined_by is not None  # otherwise there was a problem
    _note_unserved_brokers(context, brokers, proxies, network)
    return ImportedStack(
        brokers=brokers, proxies=proxies, network=network, joined_by=joined_by, definitions=definitions
    )


def _note_unserved_brokers(
    context: ImportContext, brokers: ImportedBrokers, proxies: ImportedProxies, network: ComposeNetwork
) -> None:
    amqp_ports = list_amqp_ports(brokers.candidates, brokers.copies)
    addresses = {name: host.address for name, host in network.hosts.items()}
    if unserved := find_unserved_brokers(brokers.candidates, proxies.candidates, amqp_ports, addresses):
        context.notes.assume(describe_unserved_brokers(unserved))


def _select_brokers(context: ImportContext, services: ProjectServices) -> list[Candidate]:
    """Return the brokers. Raise at once if they cannot be tested, because other problems are then moot."""
    active_brokers = find_brokers(services.active, context.overrides.roles)
    has_cluster = len(active_brokers) > 1
    inactive_brokers = [] if has_cluster else find_brokers(services.inactive, context.overrides.roles)
    if inactive_brokers:
        context.problems.add(_explain_inactive_brokers(inactive_brokers), decisive=True)
    elif not active_brokers:
        context.problems.add(_explain_missing_brokers(context.folder, services.active), decisive=True)

    reject_replicas(context, active_brokers or inactive_brokers, services.active, are_brokers=True)
    if not active_brokers:  # a misspelt name under roles in rmqha.yaml may be the cause
        _check_overrides(context, inactive_brokers, ImportedProxies(), references=[])
        context.problems.raise_if_any()
    return [replace_old_image(context, broker) for broker in translate_bitnami(context, active_brokers)]


def _explain_inactive_brokers(brokers: Sequence[Candidate]) -> UserInputError:
    got = f"{join_names(brokers)} in inactive profiles"
    alternatives = [
        advise(export_profiles(brokers), when="if they are deployed"),
        advise(draft_roles([broker.name for broker in brokers], StatedRole.IGNORE), when="if they are not"),
    ]
    return UserInputError("brokers", got, "active services", alternatives)


def _explain_missing_brokers(folder: Path, services: Sequence[Candidate]) -> UserInputError:
    what = f"brokers in {folder}"
    expected = "a service that runs RabbitMQ"
    if not services:
        return UserInputError(what, "no services", expected, NAME_A_DEPLOYMENT)
    return UserInputError(what, f"no broker among {join_names(services)}", expected, [advise_broker_roles(services)])


def _plan_network(context: ImportContext, brokers: ImportedBrokers, proxies: ImportedProxies) -> ComposeNetwork:
    """Return the members' hosts and the VIP."""
    members = brokers.candidates + proxies.list_copied()
    instances = _read_vrrp_instances(proxies)
    vip = find_vip(instances, context.overrides)
    return plan_network(members, vip, instances, context.overrides.hosts, context.notes)


def _read_vrrp_instances(proxies: ImportedProxies) -> dict[str, list[Statement]]:
    """Return the statements in the VRRP instances of each proxy that has keepalived."""
    instances = {}
    for name, proxy in proxies.copies.items():
        if find_file(proxy.service.files, "keepalived.conf"):
            instances[name] = read_instances(proxy.service.files, strip_domain(proxy.candidate.hostname))
    return instances


def _read_definitions(context: ImportContext) -> Export | None:
    """Return the definitions that rmqha.yaml names, if any."""
    if not context.overrides.definitions:
        return None
    return read_export(context.folder, context.overrides.definitions)


def _list_known_addresses(overrides: Overrides, network: ComposeNetwork | None) -> list[str]:
    addresses = [host.address for host in overrides.hosts.values()]
    if network is not None:
        addresses.append(network.vip or "")
        addresses += [host.address for host in network.hosts.values()]
    return addresses


def _reject_unknown_hosts(
    context: ImportContext,
    place_by_host: Mapping[str, str],
    services: ProjectServices,
    brokers: ImportedBrokers,
    proxies: ImportedProxies,
) -> None:
    """Raise UserInputError for hosts that a file names but that are not members, unless rmqha.yaml ignores them."""
    member_names = {member.name for member in brokers.candidates + proxies.candidates}
    other_services = [service for service in services.active + services.inactive if service.name not in member_names]
    ignored_names = context.overrides.list_names(StatedRole.IGNORE)
    for service in other_services:
        if context.overrides.roles.get(service.name) == StatedRole.IGNORE:
            ignored_names += service.names

    other_names = [name for service in other_services for name in service.names]
    unexpected_hosts = {}
    for host, place in place_by_host.items():
        if is_called(host, ignored_names):
            context.notes.assume(f"{host} ({place}) is not run, so nothing answers there.")
        else:
            unexpected_hosts[host] = place
    if unexpected_hosts:
        are_all_unexplained = not any(is_called(host, ignored_names + other_names) for host in place_by_host)
        amendment = repeat_for_each_server(brokers.candidates, proxies, context.overrides.roles)
        if amendment and are_all_unexplained:
            context.amendments.append(amendment)
        raise explain_unknown_hosts(context, unexpected_hosts, brokers.candidates, proxies, other_services)


def _check_overrides(
    context: ImportContext, brokers: list[Candidate], proxies: ImportedProxies, references: Sequence[HostReference]
) -> None:
    """Record a problem for each key of rmqha.yaml that has no effect."""
    named_hosts = [reference.host for reference in references]
    errors = [
        *find_ineffective_roles(context.overrides, context.project, named_hosts),
        *find_ineffective_hosts(context.overrides, brokers + proxies.candidates),
        *find_ineffective_settings(context.overrides, has_opaque_proxy=not proxies.are_all_haproxy),
    ]
    for error in errors:
        context.problems.add(error)
