"""Which files are somebody's own, which are filled in from the reference, and which definitions are in force. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.haproxy.parser import SECONDS as SECONDS
from pytest_rmqha.config.loading.member_files import layered
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE
from pytest_rmqha.config.rabbitmq.broker_settings import settings_of, states_settings
from pytest_rmqha.config.source.config_file import TARGETS, ConfigFile, Export, read_file
from pytest_rmqha.config.source.config_file import named as named
from pytest_rmqha.topology import Topology

Files = Sequence[ConfigFile]
CONF, ADVANCED = "rabbitmq.conf", "advanced.config"
MOST_NAMED = 20
LOADS = ("load_definitions", "management.load_definitions", "definitions.local.path")


def is_own(file: ConfigFile, folder: Path) -> bool:
    """Whether a file was read from that folder."""
    return file.origin.is_relative_to(folder)


def origin_lines(folder: Path, files: Mapping[str, Files]) -> list[str]:
    """One line: which files are yours and which come from the reference. ``files``: member -> its files, as layered.

    A file that is yours on some members only is named with these members on both sides: such mixtures are rarely meant.
    """
    names: dict[str, tuple[list[str], list[str]]] = {}
    for member, of_member in files.items():
        for file in of_member:
            sides = names.setdefault(file.name, ([], []))
            side = sides[0 if is_own(file, folder) else 1]
            if member not in side:
                side.append(member)
    yours = _side({name: mine if theirs else [] for name, (mine, theirs) in names.items() if mine})
    filled = _side({name: theirs if mine else [] for name, (mine, theirs) in names.items() if theirs})
    return [
        f"configuration {folder}: {yours or 'nothing'} yours" + (f"; {filled} from the reference" if filled else "")
    ]


def not_judged(own: Path, topology: Topology) -> list[str]:
    """One line, or none: files of theirs for a role that this topology has not."""
    if topology.balancers:
        return []
    names = sorted(layered([own], "", "balancer").keys() & TARGETS["balancer"].keys())
    return [f"not judged: {', '.join(names)} (topology {topology.name} has no balancer)"] if names else []


def left_out(folders: Sequence[Path], own: Path, files: Mapping[str, Files]) -> list[str]:
    """One line, or none: what of ours is not filled in although theirs lacks it. ``files``: broker -> its files, as layered."""
    ours = [folder for folder in folders if folder != own]
    found = []
    theirs = [of for of in files.values() if any(is_own(file, own) and states_settings(file) for file in of)]
    if any((folder / CONF).is_file() for folder in ours) and any(named(of, CONF) is None for of in theirs):
        found.append(f"{CONF} (your settings stand elsewhere)")
    if any((folder / ADVANCED).is_file() for folder in ours) and any(named(of, ADVANCED) is None for of in theirs):
        found.append(f"{ADVANCED} (goes with our rabbitmq.conf)")
    if topology_to_import(ours, None, []) is not None and topology_to_import(folders, own, files.values()) is None:
        found.append(f"{TOPOLOGY_FILE} (goes with our definitions)")
    return [f"left out of the reference: {', '.join(found)}"] if found else []


def _side(names: Mapping[str, Iterable[str]]) -> str:
    shown = [(name, ", ".join(members)) for name, members in names.items()]
    said = [f"{name} (of {members})" if members else name for name, members in shown]
    return ", ".join(said[:MOST_NAMED] + ([f"and {len(said) - MOST_NAMED} more"] if len(said) > MOST_NAMED else []))


def defer_export(brokers: Sequence[list[ConfigFile]], own: Path) -> None:
    """Mark the user's definitions.json as an export, unless the user's own settings load definitions at boot.

    The reference's rabbitmq.conf then loses its ``load_definitions``: the first broker would import the file alone, and leave
    each quorum queue with one member.
    """
    loading = [[one for key, one in settings_of(files).values.items() if key in LOADS] for files in brokers]
    if any(is_own(setting.file, own) for settings in loading for setting in settings):
        return
    for files, settings in zip(brokers, loading, strict=True):
        found = next((file for file in files if file.target == TARGETS["broker"]["definitions.json"]), None)
        if found is None or not is_own(found, own):
            continue
        files[files.index(found)] = Export(found.name, found.origin, found.target, found.content, found.mode)
        for setting in settings:
            lines = setting.file.content.splitlines(keepends=True)
            lines[setting.line - 1] = b"# " + lines[setting.line - 1]
            files[files.index(setting.file)] = replace(setting.file, content=b"".join(lines))


def imported_definitions(files: Files) -> list[ConfigFile]:
    """Return the definitions among a broker's files that reach the cluster, at boot or as an export."""
    return boot_definitions(files) or [file for file in files if isinstance(file, Export)]


def boot_definitions(files: Files) -> list[ConfigFile]:
    """What a broker imports when it boots: the file that its settings name, or each one of a folder, in the order of their
    names (rabbit_definitions_import_local_filesystem.erl); nothing where that is none of these.
    """
    values = settings_of(files).values
    for place in (PurePosixPath(values[key].value) for key in LOADS if key in values):
        found = [file for file in files if place in (PurePosixPath(file.target), PurePosixPath(file.target).parent)]
        if found:
            return sorted(found, key=lambda file: file.target)
    return []


def loaded_definitions(files: Files) -> ConfigFile | None:
    """The first that a broker imports when it boots."""
    return next(iter(boot_definitions(files)), None)


def topology_to_import(folders: Sequence[Path], own: Path | None, brokers: Iterable[Files]) -> Path | None:
    """The ``topology.json`` to import once the cluster has formed, or None.

    Ours goes with our definitions only: its vhost is declared there, and queues of ours among somebody's own would be
    judged as theirs. So it is left out as soon as one broker loads definitions of its own, or none. A ``topology.json``
    in their folder is theirs, and imported.
    """
    if own is not None and (own / TOPOLOGY_FILE).is_file():
        return own / TOPOLOGY_FILE
    if own is not None:
        loaded = [loaded_definitions(files) for files in brokers]
        if any(file is None or is_own(file, own) for file in loaded):
            return None
    found = [folder / TOPOLOGY_FILE for folder in folders if (folder / TOPOLOGY_FILE).is_file()]
    return found[-1] if found else None


def imported_file(folders: Sequence[Path], own: Path | None, brokers: Iterable[Files]) -> ConfigFile | None:
    """``topology_to_import``, read."""
    path = topology_to_import(folders, own, brokers)
    return read_file(path, "") if path is not None else None
