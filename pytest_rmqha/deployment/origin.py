"""Tells user-supplied files from reference files, and determines which definitions are imported.

The *reference* is the configuration that ships with the plugin, and ``own`` is always the user's folder. An *export* is
a definitions file of the user that no setting loads; the run imports it once the cluster has formed.

``topology.json`` holds further definitions, such as queues, that are imported in the same way. It is unrelated to the
class ``Topology``, which lists the members of a stack.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE
from pytest_rmqha.formats.config_file import (
    TARGETS,
    ConfigFile,
    Export,
    MemberFiles,
    find_file,
    find_file_at,
    read_file,
)
from pytest_rmqha.formats.rabbitmq.broker_settings import BrokerSetting, is_settings_file, read_settings
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import Topology

Files = Sequence[ConfigFile]
CONF = "rabbitmq.conf"
ADVANCED = "advanced.config"
MAX_SHOWN = 20
_NO_TARGET = ""
"""The path in the container of a file that is imported through the API, and so is copied to no member."""
LOAD_KEYS = ("load_definitions", "management.load_definitions", "definitions.local.path")


def is_user_supplied(file: ConfigFile, folder: Path) -> bool:
    return file.origin.is_relative_to(folder)


def describe_origins(folder: Path, files_by_member: Mapping[str, Files]) -> list[str]:
    """Return a header line that lists the user's files and the reference files, given each member's files.

    A file that only some members take from the user is listed with those members, because that is rarely intended.
    """
    files_by_name: dict[str, list[tuple[str, ConfigFile]]] = {}
    for member, member_files in files_by_member.items():
        for file in member_files:
            files_by_name.setdefault(file.name, []).append((member, file))

    user_files = []
    reference_files = []
    for name, uses in files_by_name.items():
        with_user_file = [member for member, file in uses if is_user_supplied(file, folder)]
        with_reference = [member for member, file in uses if not is_user_supplied(file, folder)]
        if with_user_file and with_reference:
            user_files.append(_format_with_members(name, with_user_file))
            reference_files.append(_format_with_members(name, with_reference))
        elif with_user_file:
            user_files.append(name)
        else:
            reference_files.append(name)

    supplied = format_list(user_files, MAX_SHOWN) or "nothing"
    text = f"configuration {folder}: {supplied} from this folder"
    if reference_files:
        text += f"; {format_list(reference_files, MAX_SHOWN)} from the reference"
    return [text]


def _format_with_members(name: str, members: Sequence[str]) -> str:
    distinct_members = ", ".join(dict.fromkeys(members))
    return f"{name} (on {distinct_members})"


def list_untested_files(own: Path, topology: Topology) -> list[str]:
    """Return the names of the user's balancer files if the topology has no balancer."""
    if topology.balancers:
        return []
    balancer_files = load_member_files([own], member="", role="balancer")
    return sorted(name for name in balancer_files if name in TARGETS["balancer"])


def describe_untested_files(own: Path, topology: Topology) -> list[str]:
    """Return a header line for those files."""
    names = list_untested_files(own, topology)
    if not names:
        return []
    return [f"not tested: {', '.join(names)} (topology {topology.name} has no balancer)"]


def describe_omitted_files(folders: Sequence[Path], own: Path, files_by_broker: Mapping[str, Files]) -> list[str]:
    """Return a header line for reference files that are omitted although the user has no file of that name."""
    reference = [folder for folder in folders if folder != own]
    customised = [files for files in files_by_broker.values() if _has_user_settings(files, own)]

    omitted = []
    reasons = {CONF: "your settings are in other files", ADVANCED: "used only with the reference rabbitmq.conf"}
    for name, reason in reasons.items():
        is_shipped = _find_in_folders(reference, name) is not None
        if is_shipped and any(find_file(files, name) is None for files in customised):
            omitted.append(f"{name} ({reason})")

    is_shipped = _find_in_folders(reference, TOPOLOGY_FILE) is not None
    if is_shipped and topology_to_import(folders, own, files_by_broker.values()) is None:
        omitted.append(f"{TOPOLOGY_FILE} (used only with the reference definitions)")
    if not omitted:
        return []
    return [f"reference files not used: {', '.join(omitted)}"]


def _has_user_settings(files: Files, own: Path) -> bool:
    return any(is_user_supplied(file, own) and is_settings_file(file) for file in files)


def defer_export(brokers: Mapping[str, MemberFiles], own: Path) -> dict[str, MemberFiles]:
    """Return the brokers with the user's definitions.json as an export, unless the user's settings load definitions.

    The reference's rabbitmq.conf then loses its ``load_definitions``: the first broker would import the file alone, and
    leave each quorum queue with one member.
    """
    for files in brokers.values():
        if any(is_user_supplied(setting.file, own) for setting in _find_load_settings(files)):
            return dict(brokers)
    return {service: _mark_export(files, own) for service, files in brokers.items()}


def _mark_export(files: MemberFiles, own: Path) -> MemberFiles:
    definitions = find_file_at(files, TARGETS["broker"]["definitions.json"])
    if definitions is None or not is_user_supplied(definitions, own):
        return files
    for setting in _find_load_settings(files):
        files = files.with_replacement(setting.file, _comment_out(setting.file, setting.line))
    return files.with_replacement(definitions, Export.copy_of(definitions))


def _find_load_settings(files: Files) -> list[BrokerSetting]:
    values = read_settings(files).values
    return [values[key] for key in LOAD_KEYS if key in values]


def _comment_out(file: ConfigFile, line: int) -> ConfigFile:
    lines = file.content.splitlines(keepends=True)
    lines[line - 1] = b"# " + lines[line - 1]
    return replace(file, content=b"".join(lines))


def find_imported_definitions(files: Files) -> list[ConfigFile]:
    """Return the definitions among a broker's files that reach the cluster, at boot or as an export."""
    return find_boot_definitions(files) or [file for file in files if isinstance(file, Export)]


def find_boot_definitions(files: Files) -> list[ConfigFile]:
    """Return the definitions that a broker imports at boot: one file, or a folder's files in name order.

    See rabbit_definitions_import_local_filesystem.erl.
    """
    for setting in _find_load_settings(files):
        path = PurePosixPath(setting.value)
        loaded = [file for file in files if _is_at_or_directly_in(file, path)]
        if loaded:
            return sorted(loaded, key=lambda file: file.target)
    return []


def _is_at_or_directly_in(file: ConfigFile, path: PurePosixPath) -> bool:
    target = PurePosixPath(file.target)
    return path in (target, target.parent)


def loaded_definitions(files: Files) -> ConfigFile | None:
    """Return the first definitions file that a broker imports at boot, or None."""
    definitions = find_boot_definitions(files)
    return definitions[0] if definitions else None


def topology_to_import(folders: Sequence[Path], own: Path | None, brokers: Iterable[Files]) -> Path | None:
    """Return the ``topology.json`` to import once the cluster has formed, or None.

    The user's file is always imported. The reference file is imported only if every broker loads the reference
    definitions: they declare its vhost, and its queues would otherwise be tested as if they were the user's.
    """
    if own is not None:
        if (own / TOPOLOGY_FILE).is_file():
            return own / TOPOLOGY_FILE
        loaded = [loaded_definitions(files) for files in brokers]
        if any(file is None or is_user_supplied(file, own) for file in loaded):
            return None
    return _find_in_folders(folders, TOPOLOGY_FILE)


def _find_in_folders(folders: Sequence[Path], name: str) -> Path | None:
    """Return the file of this name in the last folder that has one, because later folders override earlier ones."""
    for folder in reversed(folders):
        if (folder / name).is_file():
            return folder / name
    return None


def read_topology_to_import(folders: Sequence[Path], own: Path | None, brokers: Iterable[Files]) -> ConfigFile | None:
    """Read the ``topology.json`` that ``topology_to_import`` chooses, if any."""
    path = topology_to_import(folders, own, brokers)
    if path is None:
        return None
    return read_file(path, target=_NO_TARGET, folder=own)
