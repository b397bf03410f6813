"""Loads a deployment with the importer that suits its folder."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.deployment import collected
from pytest_rmqha.config.deployment.compose.project import import_compose
from pytest_rmqha.config.deployment.compose.search import add_related_files, find_compose_files, format_command
from pytest_rmqha.config.deployment.listing import search_folder
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.overrides import FILE_NAME, Overrides, read_overrides
from pytest_rmqha.config.deployment.servers.archives import format_unpack_command
from pytest_rmqha.config.deployment.servers.importer import import_servers
from pytest_rmqha.config.deployment.unsupported import explain_cluster
from pytest_rmqha.config.rabbitmq.broker_settings import read_settings
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import exempt_path


def load_deployment(folder: Path) -> Deployment:
    """Load the deployment in a folder, or that of one Compose file. Raise UserInputError if it cannot be tested."""
    path = folder.absolute()
    is_compose_file = path.is_file() and path.suffix in (".yaml", ".yml") and path.name != FILE_NAME
    if not is_compose_file and not path.is_dir():
        got = f"{folder}, which {'is another kind of file' if path.exists() else 'does not exist'}"
        target = path.parent / f"{path.name.partition('.')[0]}-unpacked"
        command = format_unpack_command(path, target) if path.exists() else ""
        remedy = f"unpack it ({command}), and name that folder" if command else "name the folder that holds the files"
        raise UserInputError("deployment", got, "a folder or a Compose file", remedy)
    named = folder
    folder = (path.parent if is_compose_file else path).resolve()
    for spelling in (named, path, folder):
        exempt_path(spelling)
    overrides, notes = read_overrides(folder), Notes()
    if is_compose_file:
        return import_compose(folder, _complete(folder / path.name, overrides, notes), overrides, notes)
    files = find_compose_files(folder, overrides, notes)
    found = import_compose(folder, files, overrides, notes) if files else import_servers(folder, overrides)
    if record := collected.read_collected(folder):
        found = _add_collected(found, record)
    if (
        len(found.topology.brokers) == 1
        and not overrides.compose
        and not {"broker", "ignore"} & {*overrides.roles.values()}
    ):
        _reject_overlooked_cluster(found, files)
    return found


def _add_collected(found: Deployment, record: collected.Collected) -> Deployment:
    disabled = [flag for flag, is_enabled in record.feature_flags.items() if not is_enabled and flag != "khepri_db"]
    flags = [f"The copy enables feature flags that the servers have not: {', '.join(disabled)}."] * bool(disabled)
    ignored = tuple(name for name in found.ignored if name != collected.FILE_NAME)
    return replace(
        found, store=record.store, ignored=ignored, substitutions=(*found.substitutions, *record.substitutes, *flags)
    )


def _complete(file: Path, overrides: Overrides, notes: Notes) -> tuple[Path, ...]:
    """Return the files of the project that one Compose file stands for."""
    if listed := tuple(file.parent / name for name in overrides.compose):
        if file not in listed:
            what, got = f"compose in {overrides.locate('compose')}", format_list(overrides.compose)
            raise UserInputError(what, got, f"a list with {file.name}", "name the folder instead, or remove the key")
        return listed
    files = add_related_files(file, overrides)
    if len(files) > 1:
        notes.assume(f"{file.name} is incomplete, so the project is {' + '.join(one.name for one in files)}.")
    return files


def _reject_overlooked_cluster(found: Deployment, files: Sequence[Path]) -> None:
    """Raise UserInputError if the folder describes a cluster besides the single broker that was found."""
    name = found.topology.brokers[0].service
    settings = read_settings(MemberFiles(found.services[name].files))
    is_dynamic = any(key.startswith("cluster_formation.dns") for key in settings.values)
    checked = () if is_dynamic else [file.origin for file in settings.files]  # the importer has matched their peers
    paths = (path for path in search_folder(found.folder)[0] if path not in checked)
    if error := explain_cluster(found.folder, {str(path.relative_to(found.folder)): path for path in paths}):
        step = f"run: {format_command(files[-1])}" if files else f"state 'roles: {{{name}: broker}}' in {FILE_NAME}"
        remedy = f"{error.remedy}.\nTo test the single broker {name} instead, {step}\nA single broker is never SAFE"
        raise UserInputError(error.what, f"one broker that can be tested, and {error.got}", error.allowed, remedy)
