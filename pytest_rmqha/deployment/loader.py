"""Loads a deployment with the importer that suits its folder."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.base.masking.known import exempt_path
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.deployment import collected
from pytest_rmqha.deployment.cluster_state import apply_stated_state
from pytest_rmqha.deployment.compose.choices import format_command
from pytest_rmqha.deployment.compose.project import import_compose
from pytest_rmqha.deployment.compose.related_files import add_related_files
from pytest_rmqha.deployment.compose.search import find_compose_files
from pytest_rmqha.deployment.listing import search_folder
from pytest_rmqha.deployment.notes import Notes
from pytest_rmqha.deployment.overrides import FILE_NAME, Overrides, StatedRole, format_roles, read_overrides
from pytest_rmqha.deployment.servers.archives import format_unpack_command
from pytest_rmqha.deployment.servers.importer import import_servers
from pytest_rmqha.deployment.unsupported import explain_cluster
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list


def load_deployment(folder: Path, *, is_copy: bool = True) -> Deployment:
    """Load the deployment in a folder, or that of one Compose file. Raise UserInputError if it cannot be tested.

    Without ``is_copy``, the servers themselves will be tested: no target is guessed, and a host may have
    several interfaces.
    """
    path = folder.absolute()
    is_compose_file = path.is_file() and path.suffix in (".yaml", ".yml") and path.name != FILE_NAME
    if not is_compose_file and not path.is_dir():
        raise _explain_unusable_path(folder)

    root = path.parent.resolve() if is_compose_file else path.resolve()
    for spelling in (folder, path, root):
        exempt_path(spelling)

    overrides = read_overrides(root)
    if is_compose_file:
        deployment = _load_compose_file(root / path.name, overrides)
    else:
        deployment = _load_folder(root, overrides, is_copy=is_copy)
    return apply_stated_state(deployment, overrides)


def _explain_unusable_path(given_path: Path) -> UserInputError:
    path = given_path.absolute()
    expected = "a folder or a Compose file"
    remedy = "name the folder that holds the files"
    if not path.exists():
        return UserInputError("deployment", f"{given_path}, which does not exist", expected, remedy)

    stem = path.name.partition(".")[0]
    if command := format_unpack_command(path, path.parent / f"{stem}-unpacked"):
        remedy = f"unpack it ({command}), and name that folder"
    return UserInputError("deployment", f"{given_path}, which is another kind of file", expected, remedy)


def _load_compose_file(file: Path, overrides: Overrides) -> Deployment:
    """Load the project that one Compose file stands for, which may need further files."""
    notes = Notes()
    if overrides.compose:
        files = tuple(file.parent / name for name in overrides.compose)
        if file not in files:
            what = f"compose in {overrides.locate('compose')}"
            remedy = "name the folder instead, or remove the key"
            raise UserInputError(what, format_list(overrides.compose), f"a list with {file.name}", remedy)
    else:
        files = add_related_files(file, overrides)
        if len(files) > 1:
            names = " + ".join(path.name for path in files)
            notes.assume(f"{file.name} is incomplete, so the project is {names}.")
    return import_compose(file.parent, files, overrides, notes)


def _load_folder(folder: Path, overrides: Overrides, *, is_copy: bool) -> Deployment:
    notes = Notes()
    compose_files = find_compose_files(folder, overrides, notes)
    if compose_files:
        deployment = import_compose(folder, compose_files, overrides, notes)
    else:
        deployment = import_servers(folder, overrides, is_copy=is_copy)
    if record := collected.read_collected(folder):
        deployment = _add_collected(deployment, record)

    roles = overrides.roles.values()
    user_chose_brokers = overrides.compose or StatedRole.BROKER in roles or StatedRole.IGNORE in roles
    if len(deployment.topology.brokers) == 1 and not user_chose_brokers:
        _reject_overlooked_cluster(deployment, compose_files)
    return deployment


def _add_collected(deployment: Deployment, record: collected.Collected) -> Deployment:
    """Return the deployment with what ``rmqha collect`` recorded about the servers."""
    ignored = tuple(name for name in deployment.ignored if name != collected.FILE_NAME)
    return replace(
        deployment,
        store=record.store,
        feature_flags=record.feature_flags,
        deprecated_features=tuple(record.deprecated_features),
        ignored=ignored,
        substitutions=(*deployment.substitutions, *record.substitutes),
    )


def _reject_overlooked_cluster(deployment: Deployment, compose_files: Sequence[Path]) -> None:
    """Raise UserInputError if the folder describes a cluster besides the single broker that was found."""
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

    if compose_files:
        step = f"run: {format_command(compose_files[-1])}"
    else:
        step = f"state '{format_roles([broker], StatedRole.BROKER)}' in {FILE_NAME}"
    remedy = f"{error.remedy}.\nTo test the single broker {broker} instead, {step}\nA single broker is never SAFE"
    raise UserInputError(error.what, f"one broker that can be tested, and {error.got}", error.allowed, remedy)
