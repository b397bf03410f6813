"""Reads a configuration folder, and checks that each of its files is used by a member.

Top-level files are shared. A sub-folder named after a service or host name holds that member's files; any other
sub-folder is part of a path (see ``tree``). A file that another file refers to is placed at that path. Files are copied
byte for byte and keep their executable bit.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.checkers.notes import format_list
from pytest_rmqha.config.loading.member_files import load_member_files
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE, list_files
from pytest_rmqha.config.source.config_file import (
    BALANCER_TARGETS,
    DROP_INS,
    TARGETS,
    ConfigFile,
    MemberFiles,
    is_drop_in,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Topology

MAX_MEMBERS = 30
"""The most sub-folders that are tried as members. No topology has this many."""
NOT_CONFIGURATION = re.compile(r"\..*|README.*|LICEN[CS]E.*|.*\.md", re.IGNORECASE)


def compute_digests(files: Iterable[ConfigFile]) -> dict[str, str]:
    """Return the SHA-256 of a member's files by name, or by container path where names collide."""
    known = list(files)
    names = Counter(file.name for file in known)
    return {file.name if names[file.name] == 1 else file.target: file.sha256 for file in known}


def list_config_files(folder: Path) -> list[Path]:
    """Return all files in and below the folder, except hidden files and documentation."""
    return [path for path in list_files(folder).values() if not NOT_CONFIGURATION.fullmatch(path.name)]


def find_unused_files(folder: Path) -> list[Path]:
    """Return the files that no member of any topology would read, and that would therefore go untested."""
    left = {*list_config_files(folder)} - {folder / TOPOLOGY_FILE} - {*_list_used_files(folder)}
    places = sorted({path.relative_to(folder).parts[0] for path in left if path.parent != folder})
    for place in places[:MAX_MEMBERS]:  # a sub-folder may belong to a member
        left -= {*_list_used_files(folder, place)}
    return sorted(left)


def _list_used_files(
    folder: Path, member: str = "", members: Collection[str] = (), roles: Iterable[str] = TARGETS
) -> Iterator[Path]:
    """Yield the files that a member with any of these roles would read."""
    for role in roles:
        yield from (f.origin for f in load_member_files([folder], member, role, members=members).values())


def check_folder(folder: Path, topology: Topology) -> None:
    """Raise UserInputError if the folder's layout is ambiguous, or if a file in it would not be used."""
    owners = _map_member_folders(folder, topology)
    files = load_members(topology, [folder], None)
    read = {file.origin for member_files in files.values() for file in member_files}
    names = _list_member_names(topology)
    used = read.union(_list_used_files(folder, members=names))
    _reject_unused_folders(folder, topology, {*owners.values()}, used)
    for member, place in ((m, owners[m.service]) for m in topology.members if m.service in owners):
        role = "broker" if member in topology.brokers else "balancer"
        unused = [path for path in list_config_files(place) if path not in read]
        if unused:
            raise UserInputError(
                f"configuration {folder}",
                format_list([path.relative_to(folder) for path in unused], 5),
                f"files that {role} {member.service} reads: {', '.join(TARGETS[role])}, or files that they refer to",
                "move the file to the host that reads it, refer to it by its absolute path, or remove it",
            )
    roles = TARGETS if topology.balancers else ("broker",)
    _reject_shadowed_files(folder, topology, {*_list_used_files(folder, members=names, roles=roles)} - read)
    _require_main_haproxy_file(folder, files)


def _map_member_folders(folder: Path, topology: Topology) -> dict[str, Path]:
    """Return the sub-folder of each service. Raise UserInputError if a service has two."""
    owners: dict[str, Path] = {}
    for place in _list_folders(folder):
        member = next((m for m in topology.members if place.name in (m.service, m.hostname)), None)
        if member is not None and member.service in owners:
            what = f"sub-folders of the configuration {folder}"
            got = f"{owners[member.service].name} and {place.name}"
            raise UserInputError(what, got, f"one sub-folder for {member.service}", "merge the two")
        if member is not None:
            owners[member.service] = place
    return owners


def _reject_unused_folders(folder: Path, topology: Topology, owned: Collection[Path], read: Collection[Path]) -> None:
    """Raise UserInputError for unused files in a sub-folder that is not named after a member."""
    hosts = (m.service if m.service == m.hostname else f"{m.service} ({m.hostname})" for m in topology.members)
    members = ", ".join(hosts)
    for place in (place for place in _list_folders(folder) if place not in owned):
        unused = [path for path in list_config_files(place) if path not in read]
        if unused:
            is_read = any(path.is_relative_to(place) for path in read)
            raise UserInputError(
                f"sub-folder of the configuration {folder}",
                f"{unused[0].relative_to(folder)}, which no host reads" if is_read else place.name,
                f"a host of topology {topology.name}: {members}",
                "rename the sub-folder after a service or host name in the Compose file, refer to its files by path, "
                "or move them to the top level, where a file that is referred to by path is found by its base name",
            )


def _reject_shadowed_files(folder: Path, topology: Topology, shadowed: Collection[Path]) -> None:
    """Raise UserInputError for a top-level file that every member overrides, because it only appears to be tested."""
    for path in sorted(shadowed):
        name = path.relative_to(folder).as_posix()
        owners = [
            m.service for m in topology.members if any((folder / at / name).is_file() for at in (m.service, m.hostname))
        ]
        if owners and not NOT_CONFIGURATION.fullmatch(path.name):
            got = f"{name}, which no host reads because it is overridden for {', '.join(owners)}"
            remedy = f"remove {name} from the top level or from the hosts' sub-folders"
            raise UserInputError(f"configuration {folder}", got, "top-level files that at least one host reads", remedy)


def _require_main_haproxy_file(folder: Path, files: Mapping[str, Sequence[ConfigFile]]) -> None:
    """Raise UserInputError for drop-in files without a haproxy.cfg: they would be mixed with the reference's."""
    for service, member_files in files.items():
        more = [file for file in member_files if is_drop_in(file, "balancer")]
        if more and not any(file.target == BALANCER_TARGETS["haproxy.cfg"] for file in member_files):
            got = f"{more[0].origin.relative_to(folder)} of {service} without a haproxy.cfg"
            expected = f"a haproxy.cfg, which HAProxy reads before {DROP_INS['balancer']}"
            remedy = "rename the first file that your HAProxy service loads to haproxy.cfg"
            raise UserInputError(f"configuration {folder}", got, expected, remedy)


def _list_folders(place: Path) -> list[Path]:
    return sorted(p for p in place.iterdir() if p.is_dir() and not p.name.startswith("."))


def _list_member_names(topology: Topology) -> frozenset[str]:
    return frozenset(name for member in topology.members for name in (member.service, member.hostname))


def load_members(topology: Topology, folders: Sequence[Path], own: Path | None) -> dict[str, list[ConfigFile]]:
    """Return the files of each service, brokers first. A later folder wins; ``own`` is the user's folder."""
    roles = [(b, "broker") for b in topology.brokers] + [(b, "balancer") for b in topology.balancers]
    names = _list_member_names(topology)
    found: dict[str, list[ConfigFile]] = {}
    for member, role in roles:
        known = {"HOSTNAME": member.hostname, **dict(member.environment)}
        files = load_member_files(folders, member.service, role, member.hostname, own, names, known).values()
        found[member.service] = MemberFiles(files, member.hostname.partition(".")[0], member.address, known)
    return found
