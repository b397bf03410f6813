"""Reads a configuration folder, and checks that each of its files is used by a member.

Top-level files are shared. A sub-folder named after a service or host name holds that member's files; any other
sub-folder is part of a path (see ``tree``). A file that another file refers to is placed at that path. Files are copied
byte for byte and keep their executable bit.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from pytest_rmqha.deployment.files.member_files import load_member_files
from pytest_rmqha.deployment.files.tree import TOPOLOGY_FILE, list_files
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import (
    BALANCER_TARGETS,
    DROP_INS,
    TARGETS,
    ConfigFile,
    MemberFiles,
    find_file_at,
    is_drop_in,
)
from pytest_rmqha.model.findings.notes import format_list
from pytest_rmqha.model.topology import BalancerSpec, BrokerSpec, Topology

MAX_MEMBERS = 30
"""The most sub-folders that are tried as members. No topology has this many."""
MAX_SHOWN = 5
NOT_CONFIGURATION = re.compile(r"\..*|README.*|LICEN[CS]E.*|.*\.md", re.IGNORECASE)
"""Matches ``.gitignore``, ``README.txt``, ``LICENSE`` and ``notes.md``."""


def compute_digests(files: Iterable[ConfigFile]) -> dict[str, str]:
    """Return the SHA-256 of a member's files by name, or by container path where names collide."""
    all_files = list(files)
    name_counts = Counter(file.name for file in all_files)
    digests = {}
    for file in all_files:
        key = file.name if name_counts[file.name] == 1 else file.target
        digests[key] = file.sha256
    return digests


def list_config_files(folder: Path) -> list[Path]:
    """Return all files in and below the folder, except hidden files and documentation."""
    return [path for path in list_files(folder).values() if not NOT_CONFIGURATION.fullmatch(path.name)]


def find_unused_files(folder: Path) -> list[Path]:
    """Return the files that no member of any topology would read, and that would therefore go untested."""
    unused = set(list_config_files(folder)) - _find_used_files(folder)
    unused.discard(folder / TOPOLOGY_FILE)

    possible_members = sorted({path.relative_to(folder).parts[0] for path in unused if path.parent != folder})
    for member in possible_members[:MAX_MEMBERS]:
        unused -= _find_used_files(folder, member)
    return sorted(unused)


def _find_used_files(
    folder: Path, member: str = "", members: Collection[str] = (), roles: Iterable[str] = TARGETS
) -> set[Path]:
    """Return the files that a member with any of these roles would read. Without a member, only shared files count."""
    paths: set[Path] = set()
    for role in roles:
        files = load_member_files([folder], member, role, members=members)
        paths.update(file.origin for file in files.values())
    return paths


def check_folder(folder: Path, topology: Topology) -> None:
    """Raise UserInputError if the folder's layout is ambiguous, or if a file in it would not be used."""
    member_folders = _map_member_folders(folder, topology)
    files = load_members(topology, [folder], None)
    read_paths: set[Path] = set()
    for member_files in files.values():
        read_paths.update(file.origin for file in member_files)

    names = _list_member_names(topology)
    shared_paths = _find_used_files(folder, members=names)
    _reject_unused_folders(folder, topology, member_folders.values(), read_paths | shared_paths)
    _reject_unused_member_files(folder, topology, member_folders, read_paths)

    if not topology.balancers:
        shared_paths = _find_used_files(folder, members=names, roles=["broker"])
    _reject_shadowed_files(folder, topology, shared_paths - read_paths)
    _require_main_haproxy_file(folder, files)


def _map_member_folders(folder: Path, topology: Topology) -> dict[str, Path]:
    """Return the sub-folder of each service. Raise UserInputError if a service has two."""
    services_by_name: dict[str, str] = {}
    for member in topology.members:
        services_by_name.setdefault(member.service, member.service)
        services_by_name.setdefault(member.hostname, member.service)

    member_folders: dict[str, Path] = {}
    for subfolder in _list_folders(folder):
        service = services_by_name.get(subfolder.name)
        if service is None:
            continue
        if service in member_folders:
            what = f"sub-folders of the configuration {folder}"
            got = f"{member_folders[service].name} and {subfolder.name}"
            raise UserInputError(what, got, f"one sub-folder for {service}", "merge the two")
        member_folders[service] = subfolder
    return member_folders


def _reject_unused_folders(
    folder: Path, topology: Topology, member_folders: Collection[Path], used: Collection[Path]
) -> None:
    """Raise UserInputError for unused files in a sub-folder that is not named after a member."""
    for subfolder in _list_folders(folder):
        if subfolder in member_folders:
            continue
        unused = [path for path in list_config_files(subfolder) if path not in used]
        if not unused:
            continue
        is_partly_used = any(path.is_relative_to(subfolder) for path in used)
        got = f"{unused[0].relative_to(folder)}, which no host reads" if is_partly_used else subfolder.name
        members = ", ".join(_describe_member(member) for member in topology.members)
        raise UserInputError(
            f"sub-folder of the configuration {folder}",
            got,
            f"a host of topology {topology.name}: {members}",
            "rename the sub-folder after a service or host name in the Compose file, refer to its files by path, "
            "or move them to the top level, where a file that is referred to by path is found by its base name",
        )


def _reject_unused_member_files(
    folder: Path, topology: Topology, member_folders: Mapping[str, Path], used: Collection[Path]
) -> None:
    """Raise UserInputError for unused files in a member's own sub-folder."""
    for member in topology.members:
        if member.service not in member_folders:
            continue
        unused = [path for path in list_config_files(member_folders[member.service]) if path not in used]
        if unused:
            role = _get_role(member)
            raise UserInputError(
                f"configuration {folder}",
                format_list([path.relative_to(folder) for path in unused], MAX_SHOWN),
                f"files that {role} {member.service} reads: {', '.join(TARGETS[role])}, or files that they refer to",
                "move the file to the host that reads it, refer to it by its absolute path, or remove it",
            )


def _reject_shadowed_files(folder: Path, topology: Topology, shadowed: Collection[Path]) -> None:
    """Raise UserInputError for a top-level file that every member overrides, because it only appears to be tested."""
    for path in sorted(shadowed):
        name = path.relative_to(folder).as_posix()
        owners = []
        for member in topology.members:
            if (folder / member.service / name).is_file() or (folder / member.hostname / name).is_file():
                owners.append(member.service)
        if owners and not NOT_CONFIGURATION.fullmatch(path.name):
            got = f"{name}, which no host reads because it is overridden for {', '.join(owners)}"
            remedy = f"remove {name} from the top level or from the hosts' sub-folders"
            raise UserInputError(f"configuration {folder}", got, "top-level files that at least one host reads", remedy)


def _require_main_haproxy_file(folder: Path, files: Mapping[str, Sequence[ConfigFile]]) -> None:
    """Raise UserInputError for drop-in files without a haproxy.cfg: they would be mixed with the reference's."""
    for service, member_files in files.items():
        drop_ins = [file for file in member_files if is_drop_in(file, "balancer")]
        if drop_ins and find_file_at(member_files, BALANCER_TARGETS["haproxy.cfg"]) is None:
            got = f"{drop_ins[0].origin.relative_to(folder)} of {service} without a haproxy.cfg"
            expected = f"a haproxy.cfg, which HAProxy reads before {DROP_INS['balancer']}"
            remedy = "rename the first file that your HAProxy service loads to haproxy.cfg"
            raise UserInputError(f"configuration {folder}", got, expected, remedy)


def _list_folders(folder: Path) -> list[Path]:
    return sorted(path for path in folder.iterdir() if path.is_dir() and not path.name.startswith("."))


def _list_member_names(topology: Topology) -> set[str]:
    services = {member.service for member in topology.members}
    hostnames = {member.hostname for member in topology.members}
    return services | hostnames


def _get_role(member: BrokerSpec | BalancerSpec) -> str:
    return "broker" if isinstance(member, BrokerSpec) else "balancer"


def _describe_member(member: BrokerSpec | BalancerSpec) -> str:
    if member.service == member.hostname:
        return member.service
    return f"{member.service} ({member.hostname})"


def load_members(topology: Topology, folders: Sequence[Path], own: Path | None) -> dict[str, MemberFiles]:
    """Return the files of each service, brokers first. A later folder wins; ``own`` is the user's folder."""
    names = _list_member_names(topology)
    files_by_service: dict[str, MemberFiles] = {}
    for member in topology.members:
        environment = {"HOSTNAME": member.hostname, **dict(member.environment)}
        files = load_member_files(
            folders,
            member.service,
            role=_get_role(member),
            hostname=member.hostname,
            own=own,
            members=names,
            environment=environment,
        )
        files_by_service[member.service] = MemberFiles(
            files.values(), host=member.hostname.partition(".")[0], address=member.address, environment=environment
        )
    return files_by_service
