"""A configuration folder: ordinary files as an operator has them, read byte for byte and dealt out to the members.

Layout: files at the top are everybody's; a sub-folder named after a member (service or host name) holds what is that
member's own. Any other sub-folder is part of a path: ``tree`` says which. A file that a member's files name stands at that
very path. Scripts keep the executable bit they have.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.config.loading.member_files import dealt, layered
from pytest_rmqha.config.loading.tree import TOPOLOGY_FILE, files_below
from pytest_rmqha.config.source.config_file import (
    BALANCER_TARGETS,
    BROKER_TARGETS,
    DROP_INS,
    TARGETS,
    ConfigFile,
    MemberFiles,
    in_utf8,
    is_drop_in,
    read_file,
)
from pytest_rmqha.config.source.references import named_paths, paths_wanted
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.topology import Topology

__all__ = [
    "BALANCER_TARGETS",
    "BROKER_TARGETS",
    "TOPOLOGY_FILE",
    "ConfigFile",
    "check_folder",
    "configuration_in",
    "digests",
    "files_of",
    "files_of_members",
    "in_utf8",
    "layered",
    "named_paths",
    "paths_wanted",
    "read_file",
    "unread",
]

MOST_MEMBERS = 30
"""Sub-folders of their own that members may have; a topology has no room for as many."""
NOT_CONFIGURATION = re.compile(r"\..*|README.*|LICEN[CS]E.*|.*\.md", re.IGNORECASE)


def digests(files: Iterable[ConfigFile]) -> dict[str, str]:
    """name -> SHA-256 of one member's files; where two have the same name, the place in the container is the name."""
    known = list(files)
    names = Counter(file.name for file in known)
    return {file.name if names[file.name] == 1 else file.target: file.sha256 for file in known}


def files_of(folder: Path, member: str, role: str) -> Mapping[str, ConfigFile]:
    """What one folder holds for one member."""
    return layered([folder], member, role)


def configuration_in(folder: Path) -> list[Path]:
    """Every file that looks like configuration, at the top and in the sub-folders; hidden ones and notes do not."""
    return [path for path in files_below(folder).values() if not NOT_CONFIGURATION.fullmatch(path.name)]


def unread(folder: Path) -> list[Path]:
    """Files that no member would read, whoever the members are: they would go untested."""
    files = files_below(folder)
    left = {*configuration_in(folder)} - {folder / TOPOLOGY_FILE} - {*_readable(folder, files)}
    places = sorted({path.relative_to(folder).parts[0] for path in left if path.parent != folder})
    for place in places[:MOST_MEMBERS]:  # a sub-folder may be a member's
        left -= {*_readable(folder, files, place)}
    return sorted(left)


def _readable(
    folder: Path,
    files: Mapping[str, Path],
    member: str = "",
    members: Collection[str] = (),
    roles: Collection[str] = tuple(TARGETS),
) -> Iterator[Path]:
    """What a member would read, of any of these roles."""
    for role in roles:
        yield from (file.origin for file in dealt({folder: files}, member, role, members=members).values())


def check_folder(folder: Path, topology: Topology) -> None:
    """Refuses two sub-folders that name the same member, one that names none and that nobody reads, what a member would not
    read of its own, what every member that could read it has a file of its own for, and a haproxy that has no haproxy.cfg.
    """
    owners = _owners(folder, topology)
    files = files_of_members(topology, [folder], None)
    read = {file.origin for of_member in files.values() for file in of_member}
    below, names = files_below(folder), _names(topology)
    _refuse_nobodys(folder, topology, {*owners.values()}, read.union(_readable(folder, below, members=names)))
    for member, place in ((m, owners[m.service]) for m in topology.members if m.service in owners):
        role = "broker" if member in topology.brokers else "balancer"
        lost = [path for path in configuration_in(place) if path not in read]
        if lost:
            raise UserInputError(
                f"configuration {folder}",
                _listed(str(path.relative_to(folder)) for path in lost[:5]),
                f"files that {member.service}, a {role}, reads: {_listed(TARGETS[role])}, or named in one by path",
                "move it to the member that reads it, name it by its absolute path, or move it out",
            )
    there = TARGETS if topology.balancers else ("broker",)
    _refuse_shadowed(folder, topology, {*_readable(folder, below, members=names, roles=[*there])} - read)
    _refuse_without_the_first(folder, files)


def _owners(folder: Path, topology: Topology) -> dict[str, Path]:
    """service -> its sub-folder."""
    owners: dict[str, Path] = {}
    for place in _folders_in(folder):
        member = next((m for m in topology.members if place.name in (m.service, m.hostname)), None)
        if member is not None and member.service in owners:
            raise UserInputError(
                f"sub-folders of the configuration {folder}",
                f"{owners[member.service].name} and {place.name}",
                f"one sub-folder for member {member.service}",
                "merge the two",
            )
        if member is not None:
            owners[member.service] = place
    return owners


def _refuse_nobodys(folder: Path, topology: Topology, owned: Collection[Path], read: Collection[Path]) -> None:
    """A folder that is no member's is a part of a path, and somebody reads what is in it."""
    members = _listed(m.service if m.service == m.hostname else f"{m.service} ({m.hostname})" for m in topology.members)
    for place in (place for place in _folders_in(folder) if place not in owned):
        lost = [path for path in configuration_in(place) if path not in read]
        if lost:
            is_read = any(path.is_relative_to(place) for path in read)
            raise UserInputError(
                f"sub-folder of the configuration {folder}",
                f"{lost[0].relative_to(folder)}, which nobody reads" if is_read else place.name,
                f"a member of topology {topology.name}: {members}",
                "rename it after a service or host name of the compose file, name its files by their paths in a file that a "
                "member reads, or move them to the top: a file that is named by an absolute path is found there by its base name",
            )


def _refuse_shadowed(folder: Path, topology: Topology, shadowed: Collection[Path]) -> None:
    """A file at the top that each member has one of its own for would be taken for what runs."""
    for path in sorted(shadowed):
        name = path.relative_to(folder).as_posix()
        owners = [
            m.service for m in topology.members if any((folder / at / name).is_file() for at in (m.service, m.hostname))
        ]
        if owners and not NOT_CONFIGURATION.fullmatch(path.name):
            raise UserInputError(
                f"configuration {folder}",
                f"{name}, which no member reads: {_listed(owners)} have their own",
                "files at the top that at least one member reads",
                f"take {name} out of the top, or out of the members' folders",
            )


def _refuse_without_the_first(folder: Path, files: Mapping[str, Sequence[ConfigFile]]) -> None:
    """haproxy is started with haproxy.cfg first: ours beside theirs would be a stack that nobody has."""
    for service, its in files.items():
        more = [file for file in its if is_drop_in(file, "balancer")]
        if more and not any(file.target == BALANCER_TARGETS["haproxy.cfg"] for file in its):
            raise UserInputError(
                f"configuration {folder}",
                f"{more[0].origin.relative_to(folder)} of {service} without a haproxy.cfg",
                f"a haproxy.cfg, which haproxy reads before {DROP_INS['balancer']}",
                "name the file haproxy.cfg that your service names first",
            )


def _folders_in(place: Path) -> list[Path]:
    return sorted(p for p in place.iterdir() if p.is_dir() and not p.name.startswith("."))


def _listed(names: Iterable[str]) -> str:
    return ", ".join(names)


def _names(topology: Topology) -> frozenset[str]:
    return frozenset(name for member in topology.members for name in (member.service, member.hostname))


def files_of_members(topology: Topology, folders: Sequence[Path], own: Path | None) -> dict[str, list[ConfigFile]]:
    """service -> its files, brokers first; a later folder wins (``own``: the one that is judged)."""
    roles = [(b, "broker") for b in topology.brokers] + [(b, "balancer") for b in topology.balancers]
    names = _names(topology)
    found: dict[str, list[ConfigFile]] = {}
    for member, role in roles:
        known = {"HOSTNAME": member.hostname, **dict(member.environment)}
        files = layered(folders, member.service, role, member.hostname, own, names, known).values()
        found[member.service] = MemberFiles(files, member.hostname.partition(".")[0], member.address, known)
    return found
