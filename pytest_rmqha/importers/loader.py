"""Loads a deployment with the importer that suits its source."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_rmqha.base.masking.known import exempt_path
from pytest_rmqha.base.text.advice import (
    Advice,
    Command,
    advise,
    verify_command,
)
from pytest_rmqha.base.text.escaping import concatenate
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.deployment.facts.local_proxies import describe_local_proxies
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.formats.rabbitmq.broker_settings import read_settings
from pytest_rmqha.importers import collected
from pytest_rmqha.importers.common.accounting import account_for_files
from pytest_rmqha.importers.common.balancer_versions import add_balancer_versions
from pytest_rmqha.importers.common.cluster_state import apply_stated_state
from pytest_rmqha.importers.common.listing import search_folder
from pytest_rmqha.importers.common.manual_setup import find_isolated_haproxy, list_setup_commands
from pytest_rmqha.importers.compose.project import import_compose_project
from pytest_rmqha.importers.declared import import_config_folder, import_reference
from pytest_rmqha.importers.importer import Importer, ImportRefused, Source
from pytest_rmqha.importers.kubernetes.search import import_manifest_file, import_manifests, names_resource
from pytest_rmqha.importers.overrides import FILE_NAME, HAPROXY_VERSION, Overrides, StatedRole, draft_roles
from pytest_rmqha.importers.overrides_reader import read_overrides
from pytest_rmqha.importers.refusals.completion import complete_advice
from pytest_rmqha.importers.refusals.damaged_files import import_undamaged
from pytest_rmqha.importers.refusals.unsupported import explain_cluster
from pytest_rmqha.importers.servers.folder.archives import format_unpack_command
from pytest_rmqha.importers.servers.folder.environments import explain_environments
from pytest_rmqha.importers.servers.importer import import_servers
from pytest_rmqha.model.findings.difference import make_guess, make_substitution
from pytest_rmqha.model.releases import parse_version
from pytest_rmqha.model.topology import HAPROXY, BalancerSpec

if TYPE_CHECKING:
    from pytest_rmqha.importers.collected_model import Collected


def _import_servers_or_manifests(source: Source) -> Deployment:
    """Prefer the files of servers if they name the brokers. Other such files may be those of a ConfigMap."""
    if not source.is_copy:
        return import_servers(source)
    if names_resource(source) and (manifests := import_manifests(source)):
        return manifests
    try:
        servers = import_servers(source)
    except UserInputError as error:
        if manifests := import_manifests(source):
            return manifests
        if environments := explain_environments(source.folder, error):
            raise environments from None
        raise
    names_brokers = len(servers.topology.brokers) > 1 or StatedRole.BROKER in source.overrides.roles.values()
    return servers if names_brokers else import_manifests(source) or servers


IMPORTERS: tuple[Importer, ...] = (
    import_reference,
    import_config_folder,
    import_manifest_file,
    import_compose_project,
    _import_servers_or_manifests,
)
"""The first that recognises a source imports it. The last takes any folder, and explains what it lacks."""


def import_source(source: Source) -> Deployment:
    """Return the deployment, with what was collected or stated about it. Raise UserInputError if it is unusable."""
    deployment = _run_importers(source) if source.is_reference else import_undamaged(source, _run_importers)
    record = None
    if source.file is None:
        if record := collected.read_collected(source.folder):
            deployment = _add_collected(deployment, record)
        _reject_overlooked_cluster(deployment, source.overrides)
    if deployment.is_inferred:
        deployment = account_for_files(deployment)
        deployment = _assume_local_clients(deployment)
        deployment = replace(
            deployment,
            setup_commands=tuple(list_setup_commands(deployment)),
            isolated_haproxy_file=find_isolated_haproxy(deployment),
        )
    deployment = add_balancer_versions(deployment, source.overrides.haproxy_version, record)
    return apply_stated_state(deployment, source.overrides)


def _run_importers(source: Source) -> Deployment:
    attempts = (importer(source) for importer in IMPORTERS)
    return next(attempt for attempt in attempts if attempt is not None)


def _change_balancers(deployment: Deployment, change: Callable[[BalancerSpec], BalancerSpec]) -> Deployment:
    balancers = tuple(map(change, deployment.topology.balancers))
    return replace(deployment, topology=replace(deployment.topology, balancers=balancers))


def load_deployment(folder: Path, *, is_copy: bool = True) -> Deployment:
    """Load the deployment in a folder, or that of one YAML file. Raise UserInputError if it cannot be tested."""
    try:
        return _load(folder, is_copy=is_copy)
    except ImportRefused:  # its draft has already shown the later problems
        raise
    except UserInputError as error:
        path = folder.absolute()
        if not is_copy or not path.exists():
            raise
        root = path.resolve() if path.is_dir() else path.parent.resolve()
        named_path = root if path.is_dir() else root / path.name
        raise complete_advice(error, root, named_path, _load) from None


def _load(folder: Path, *, is_copy: bool = True) -> Deployment:
    path = folder.absolute()
    is_yaml_file = path.is_file() and path.suffix in (".yaml", ".yml") and path.name != FILE_NAME
    if not is_yaml_file and not path.is_dir():
        raise _explain_unusable_path(folder)

    root = path.parent.resolve() if is_yaml_file else path.resolve()
    for spelling in (folder, path, root):
        exempt_path(spelling)

    file = root / path.name if is_yaml_file else None
    return import_source(Source(folder=root, file=file, overrides=read_overrides(root), is_copy=is_copy))


def _explain_unusable_path(given_path: Path) -> UserInputError:
    path = given_path.absolute()
    expected = "a folder, a Compose file or a file of Kubernetes resources"
    remedy: str | list[Advice] = "name the folder that holds the files"
    if not path.exists():
        return UserInputError("deployment", f"{given_path}, which does not exist", expected, remedy)

    stem = path.name.partition(".")[0]
    target = path.parent / f"{stem}-unpacked"
    if command := format_unpack_command(path, target):
        remedy = [advise(Command(f"{command}\n{verify_command(target).line}"), when="to unpack it")]
    return UserInputError("deployment", f"{given_path}, which is another kind of file", expected, remedy)


def _assume_local_clients(deployment: Deployment) -> Deployment:
    members = Configuration.of_deployment(deployment).members
    guesses = map(make_guess, describe_local_proxies(deployment.topology, members))
    return replace(deployment, differences=(*deployment.differences, *guesses))


def _add_collected(deployment: Deployment, record: Collected) -> Deployment:
    """Return the deployment with what ``rmqha collect`` recorded about the servers."""
    ignored = tuple(name for name in deployment.ignored if name != collected.FILE_NAME)
    haproxy_versions = [host.versions.get(HAPROXY, "") for host in record.hosts.values()]
    known_versions = [version for version in haproxy_versions if HAPROXY_VERSION.fullmatch(version)]
    return replace(
        _change_balancers(deployment, _mark_as_complete),
        haproxy_version=min(known_versions, key=parse_version, default=deployment.haproxy_version),
        store=record.store,
        unread_settings={},
        feature_flags=record.feature_flags,
        deprecated_features=tuple(record.deprecated_features),
        ignored=ignored,
        differences=(*deployment.differences, *map(make_substitution, record.substitutes)),
    )


def _mark_as_complete(balancer: BalancerSpec) -> BalancerSpec:
    return replace(balancer, server=balancer.server and replace(balancer.server, is_complete=True))


def _reject_overlooked_cluster(deployment: Deployment, overrides: Overrides) -> None:
    """Raise UserInputError if the folder describes a cluster besides the single broker that was found."""
    roles = overrides.roles.values()
    user_chose_brokers = overrides.compose or StatedRole.BROKER in roles or StatedRole.IGNORE in roles
    if len(deployment.topology.brokers) != 1 or user_chose_brokers:
        return

    folder = deployment.folder
    broker = deployment.topology.brokers[0].service
    settings = read_settings(MemberFiles(deployment.services[broker].files))
    # The importer has matched the peers in the broker's own settings, unless they come from DNS.
    uses_dns = any(key.startswith("cluster_formation.dns") for key in settings.values)
    checked_paths = [] if uses_dns else [file.origin for file in settings.files]

    paths, _ = search_folder(folder)
    unchecked_files = {str(path.relative_to(folder)): path for path in paths if path not in checked_paths}
    error = explain_cluster(folder, unchecked_files)
    if error is None:
        return

    step = verify_command(deployment.main_file) if deployment.main_file else draft_roles([broker], StatedRole.BROKER)
    single = advise(step, when="to test only one broker instead, which is never SAFE")
    got = concatenate("one broker that can be tested, and ", str(error.got))
    raise UserInputError(error.what, got, error.allowed, [*error.advice, single], note=error.note, code=error.code)
