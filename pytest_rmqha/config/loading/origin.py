"""Tells user-supplied files from reference files, and determines which definitions are imported."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.haproxy.parser import SECONDS as SECONDS
from pytest_rmqha.config.loading.member_files import load_member_files
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE
from pytest_rmqha.config.rabbitmq.broker_settings import is_settings_file, read_settings
from pytest_rmqha.config.source.config_file import TARGETS, ConfigFile, Export, find_file, read_file
from pytest_rmqha.topology import Topology

Files = Sequence[ConfigFile]
CONF, ADVANCED = "rabbitmq.conf", "advanced.config"
MAX_SHOWN = 20
LOAD_KEYS = ("load_definitions", "management.load_definitions", "definitions.local.path")


def is_user_supplied(file: ConfigFile, folder: Path) -> bool:
    return file.origin.is_relative_to(folder)


def describe_origins(folder: Path, files: Mapping[str, Files]) -> list[str]:
    """Return a header line that lists the user's files and the reference files, given each member's files.

    A file that only some members take from the user is listed with those members, because that is rarely intended.
    """
    names: dict[str, tuple[list[str], list[str]]] = {}
    for member, member_files in files.items():
        for file in member_files:
            sides = names.setdefault(file.name, ([], []))
            side = sides[0 if is_user_supplied(file, folder) else 1]
            if member not in side:
                side.append(member)
    yours = _format_files({name: user if default else [] for name, (user, default) in names.items() if user})
    filled = _format_files({name: default if user else [] for name, (user, default) in names.items() if default})
    text = f"configuration {folder}: {yours or 'nothing'} from this folder"
    return [text + (f"; {filled} from the reference" if filled else "")]


def describe_untested_files(own: Path, topology: Topology) -> list[str]:
    """Return a header line for the user's balancer files if the topology has no balancer."""
    if topology.balancers:
        return []
    names = sorted(load_member_files([own], "", "balancer").keys() & TARGETS["balancer"].keys())
    return [f"not tested: {', '.join(names)} (topology {topology.name} has no balancer)"] if names else []


def describe_omitted_files(folders: Sequence[Path], own: Path, files: Mapping[str, Files]) -> list[str]:
    """Return a header line for reference files that are omitted although the user has no file of that name."""
    reference = [folder for folder in folders if folder != own]
    found = []
    customised = [
        broker for broker in files.values() if any(is_user_supplied(f, own) and is_settings_file(f) for f in broker)
    ]
    reasons = {CONF: "your settings are in other files", ADVANCED: "used only with the reference rabbitmq.conf"}
    for name, reason in reasons.items():
        is_shipped = any((folder / name).is_file() for folder in reference)
        if is_shipped and any(find_file(broker, name) is None for broker in customised):
            found.append(f"{name} ({reason})")
    if topology_to_import(reference, None, []) is not None and topology_to_import(folders, own, files.values()) is None:
        found.append(f"{TOPOLOGY_FILE} (used only with the reference definitions)")
    return [f"reference files not used: {', '.join(found)}"] if found else []


def _format_files(names: Mapping[str, Sequence[str]]) -> str:
    return format_list([f"{name} (on {', '.join(on)})" if on else name for name, on in names.items()], MAX_SHOWN)


def defer_export(brokers: Sequence[list[ConfigFile]], own: Path) -> None:
    """Mark the user's definitions.json as an export, unless the user's own settings load definitions at boot.

    The reference's rabbitmq.conf then loses its ``load_definitions``: the first broker would import the file alone, and leave
    each quorum queue with one member.
    """
    loading = [[one for key, one in read_settings(files).values.items() if key in LOAD_KEYS] for files in brokers]
    if any(is_user_supplied(setting.file, own) for settings in loading for setting in settings):
        return
    for files, settings in zip(brokers, loading, strict=True):
        found = next((file for file in files if file.target == TARGETS["broker"]["definitions.json"]), None)
        if found is None or not is_user_supplied(found, own):
            continue
        files[files.index(found)] = Export(found.name, found.origin, found.target, found.content, found.mode)
        for setting in settings:
            lines = setting.file.content.splitlines(keepends=True)
            lines[setting.line - 1] = b"# " + lines[setting.line - 1]
            files[files.index(setting.file)] = replace(setting.file, content=b"".join(lines))


def find_imported_definitions(files: Files) -> list[ConfigFile]:
    """Return the definitions among a broker's files that reach the cluster, at boot or as an export."""
    return find_boot_definitions(files) or [file for file in files if isinstance(file, Export)]


def find_boot_definitions(files: Files) -> list[ConfigFile]:
    """Return the definitions that a broker imports at boot: one file, or a folder's files in name order.

    See rabbit_definitions_import_local_filesystem.erl.
    """
    values = read_settings(files).values
    for place in (PurePosixPath(values[key].value) for key in LOAD_KEYS if key in values):
        found = [file for file in files if place in (PurePosixPath(file.target), PurePosixPath(file.target).parent)]
        if found:
            return sorted(found, key=lambda file: file.target)
    return []


def loaded_definitions(files: Files) -> ConfigFile | None:
    """Return the first definitions file that a broker imports at boot, or None."""
    return next(iter(find_boot_definitions(files)), None)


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
    found = [folder / TOPOLOGY_FILE for folder in folders if (folder / TOPOLOGY_FILE).is_file()]
    return found[-1] if found else None


def read_topology_to_import(folders: Sequence[Path], own: Path | None, brokers: Iterable[Files]) -> ConfigFile | None:
    path = topology_to_import(folders, own, brokers)
    return read_file(path, "") if path is not None else None
