"""Replaces a service's mounts with copies of files and empty volumes, so that a run changes nothing outside itself."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePath, PurePosixPath
from typing import Any

from pytest_rmqha.base.masking.known import learn
from pytest_rmqha.deployment.deployment import Storage
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile, read_file
from pytest_rmqha.importers.common.generated import make_file
from pytest_rmqha.importers.common.listing import is_file, is_report
from pytest_rmqha.importers.compose.container_settings import ENGINE_SOCKETS, get_nested
from pytest_rmqha.importers.compose.selection.files import FOLDER
from pytest_rmqha.importers.notes import Notes

COOKIE_FILE = ".erlang.cookie"
SECRETS_FOLDER = "/run/secrets"
EXECUTABLE_MODE = 0o755
MAX_FILES = 5000
MAX_MEGABYTES = 100
BYTES_PER_MEGABYTE = 2**20
DATA_FOLDERS = ("/var/lib", "/var/log", "/data", "/bitnami")
"""The folders of a container that hold data rather than configuration. Each run starts with them empty."""
MACHINE_PATHS = (
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/lib/modules",
    "/var/lib/docker",
    "/etc/localtime",
    "/etc/timezone",
    "/etc/hosts",
    "/etc/resolv.conf",
    "/etc/passwd",
    "/etc/group",
    "/etc/machine-id",
    "/usr/share/zoneinfo",
)
"""The paths of the host that belong to the machine rather than to a project. They are never copied."""


def is_within(path: str | PurePath, folders: Iterable[str | PurePath]) -> bool:
    """Return whether the path is one of the folders, or lies below one."""
    return any(PurePosixPath(path).is_relative_to(folder) for folder in folders)


class Copier:
    """Reads files and folders for one service, within the limits on their number and size."""

    def __init__(self, service: str, project_folder: Path, notes: Notes) -> None:
        self.service = service
        self.project_folder = project_folder
        self.notes = notes
        self._file_count = 0
        self._total_bytes = 0

    def format_path(self, path: Path) -> str:
        """Return the path as a Compose file of the project would state it."""
        if path.is_relative_to(self.project_folder):
            return f"./{path.relative_to(self.project_folder)}"
        return str(path)

    def read(self, source: Path, target: str) -> list[ConfigFile]:
        """Return the files at ``source``. Links inside it are followed only within it and within the project."""
        real_source = source.resolve()
        real_project = self.project_folder.resolve()
        if not real_source.is_relative_to(real_project):
            self.notes.assume(f"{real_source} is outside the project, and is copied to {target}.", self.service)
        try:
            return list(self._walk(source, target, roots=(real_source, real_project), ancestors=()))
        except OSError as error:
            what = f"files of service {self.service}"
            remedy = f"make it readable ({error.strerror})"
            raise UserInputError(what, error.filename, "a readable file or folder", remedy) from None

    def note_outside_link(self, path: Path) -> None:
        """Record that a link is not followed."""
        self.notes.substitute(f"{self.format_path(path)} is not copied: it is a link out of the project.", self.service)

    def _walk(self, path: Path, target: str, roots: Sequence[Path], ancestors: Sequence[Path]) -> Iterator[ConfigFile]:
        """Yield the files and the empty folders within ``roots``. A link to one of the ``ancestors`` is a loop."""
        real_path = Path(os.path.realpath(path))
        if not is_within(real_path, roots):
            self.note_outside_link(path)
        elif real_path.is_file():
            self._count(path, size=real_path.stat().st_size)
            yield replace(read_file(path, target, self.project_folder), name=posixpath.basename(target))
        elif real_path.is_dir() and real_path not in ancestors:
            self._count(path, size=0)
            entries = sorted(entry for entry in path.iterdir() if entry.name != ".git" and not is_report(entry))
            if not entries:
                yield ConfigFile(name="", origin=path, target=f"{target}/", content=b"", mode=EXECUTABLE_MODE)
            for entry in entries:
                yield from self._walk(entry, posixpath.join(target, entry.name), roots, (*ancestors, real_path))

    def _count(self, path: Path, size: int) -> None:
        self._file_count += 1
        self._total_bytes += size
        if self._file_count > MAX_FILES or self._total_bytes > MAX_MEGABYTES * BYTES_PER_MEGABYTE:
            got = f"too many or too large files at {self.format_path(path)}"
            expected = f"at most {MAX_FILES} files and {MAX_MEGABYTES} MB, because they are copied"
            remedy = "mount only what the service reads, or use a named volume for its data"
            raise UserInputError(f"files of service {self.service}", got, expected, remedy)


@dataclass
class Mounts:
    """What replaces the mounts. The fields are those of ``Service``; ``files`` is keyed by target."""

    files: dict[str, ConfigFile] = field(default_factory=dict)
    volumes: list[str] = field(default_factory=list)
    hidden: list[str] = field(default_factory=list)  # the volumes that do not start with the image's content
    tmpfs: list[str] = field(default_factory=list)

    def covers(self, target: str) -> bool:
        """Return whether a mount hides the image's file at this path."""
        return target in self.files or is_within(target, self.hidden)

    def add_files(self, files: Iterable[ConfigFile]) -> None:
        for file in files:
            self.files[file.target] = file

    def remove_files_within(self, folder: str) -> None:
        self.files = {target: file for target, file in self.files.items() if not is_within(target, [folder])}

    def add_hiding_volume(self, target: str) -> None:
        """Add a volume that hides the image's content, as a bind mount does."""
        self.volumes.append(target)
        self.hidden.append(target)


def copy_mounts(name: str, body: Mapping[str, Any], project: Mapping[str, Any], notes: Notes) -> Mounts:
    """Return the replacements for a service's volumes, configs and secrets."""
    mounts = Mounts()
    copier = Copier(name, Path(project[FOLDER]), notes)
    # Sorting puts an outer mount before an inner one, which covers a part of it.
    for target, mount in sorted(_collect_volumes(body, project).items()):
        mounts.remove_files_within(target)
        if mount.get("type") == "bind":
            _copy_bind(Path(mount["source"]), target, copier, mounts)
        elif mount.get("type") == "tmpfs":
            mounts.tmpfs.append(target)
        else:
            mounts.volumes.append(target)
            if mount.get("source"):
                notes.substitute(f"an empty volume replaces the named volume at {target}.", name)

    for config in body.get("configs", ()):
        target = posixpath.join("/", str(config["target"]))
        mounts.add_files(_read_declared_files(project, "configs", config["source"], target, copier))

    for secret in body.get("secrets", ()):
        target = posixpath.join(SECRETS_FOLDER, str(secret["target"]))
        mounts.add_files(_read_declared_files(project, "secrets", secret["source"], target, copier))
        file = mounts.files.get(target)
        if file and len(file.lines) == 1:  # a password or a token, to be masked in all output
            learn([file.text.strip()])
    return mounts


def classify_mounts(body: Mapping[str, Any], project: Mapping[str, Any]) -> dict[str, Storage]:
    """Return the kind of each of a service's mounts, by target."""
    kinds = {}
    for target, mount in _collect_volumes(body, project).items():
        source = mount.get("source") or ""
        file_system = get_nested(project, "volumes", source, "driver_opts", "type")
        if "tmpfs" in (mount.get("type"), file_system):
            kinds[target] = Storage.TMPFS
        else:
            kinds[target] = Storage.LASTING if source else Storage.ANONYMOUS
    for entry in body.get("tmpfs", ()):  # TARGET[:OPTIONS]
        target, _, _options = str(entry).partition(":")
        kinds[target] = Storage.TMPFS
    return {posixpath.normpath(target): kind for target, kind in kinds.items()}


def _collect_volumes(body: Mapping[str, Any], project: Mapping[str, Any]) -> dict[str, Any]:
    """Return a service's mounts by target. Its own override those that it borrows."""
    return {volume["target"]: volume for volume in list_volumes(body, project)}


def list_volumes(body: Mapping[str, Any], project: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the mounts that a service borrows with ``volumes_from``, directly or not, and then its own."""
    lenders = dict(project["services"])

    def walk(borrower: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
        for entry in borrower.get("volumes_from", ()):  # SERVICE[:ro]
            name, _, mode = str(entry).partition(":")
            lender = lenders.pop(name, {})  # each only once, because they may form a cycle
            for volume in walk(lender):
                yield {**volume, "read_only": True} if mode == "ro" else volume
        yield from borrower.get("volumes", ())

    return list(walk(body))


def _read_declared_files(
    project: Mapping[str, Any], section: str, source: str, target: str, copier: Copier
) -> list[ConfigFile]:
    """Return the files of an entry in the project's ``configs`` or ``secrets``."""
    declared = get_nested(project, section, source) or {}
    if "content" in declared:
        return [make_file(target, str(declared["content"]))]
    path = declared.get("file")
    if path and Path(path).exists():
        return copier.read(Path(path), target)
    if target.endswith(COOKIE_FILE):  # the run generates one
        return []

    what = f"{section} of service {copier.service}"
    place = path or "not in the project"
    expected = "a file, a variable or inline content"
    raise UserInputError(what, f"{source} ({place})", expected, "create it with a value for tests")


def _copy_bind(source: Path, target: str, copier: Copier, mounts: Mounts) -> None:
    """Add the replacement for one bind mount."""
    service = copier.service
    notes = copier.notes
    if _belongs_to_machine(source, copier.project_folder):
        notes.substitute(f"{source} belongs to the machine, and is not mounted.", service)
    elif is_file(source):
        mounts.add_files(copier.read(source, target))
    elif target.endswith(COOKIE_FILE):
        notes.assume(f"{copier.format_path(source)} is not a file, and is not mounted.", service)
    elif _holds_data(source, target):
        _replace_data_folder(source, target, copier, mounts)
    elif _is_folder(source):
        mounts.add_files(copier.read(source, target))
        mounts.add_hiding_volume(target)
    elif os.path.exists(source):  # noqa: PTH110 - Path.exists raises inside an unreadable folder
        notes.substitute(f"{copier.format_path(source)} is a socket or a device, and is not mounted.", service)
    else:
        mounts.add_hiding_volume(target)
        notes.assume(f"{copier.format_path(source)} does not exist, so {target} is an empty folder.", service)


def _replace_data_folder(source: Path, target: str, copier: Copier, mounts: Mounts) -> None:
    """Add an empty volume, with only the cookie and the configuration files that are kept beside the data."""
    mounts.volumes.append(target)
    copier.notes.substitute(f"an empty volume replaces the host folder at {target}.", copier.service)
    for name in (COOKIE_FILE, *BROKER_TARGETS):
        if os.access(source / name, os.R_OK):
            mounts.add_files(copier.read(source / name, f"{target}/{name}"))


def _belongs_to_machine(source: Path, project_folder: Path) -> bool:
    """Return whether a mount would expose the machine, directly or through a link.

    Examples are ``/proc/1``, which is within a machine path, ``/etc``, which contains one, and the home folder.
    """
    if source.name in ENGINE_SOCKETS:
        return True
    home = os.path.expanduser("~")  # noqa: PTH111 - Path.home raises for a user without one
    for path in (source, Path(os.path.realpath(source))):
        if path.is_relative_to(project_folder):
            continue
        holds_machine_path = any(is_within(inner, [path]) for inner in (*MACHINE_PATHS, home))
        if holds_machine_path or is_within(path, MACHINE_PATHS):
            return True
    return False


def _holds_data(source: Path, target: str) -> bool:
    return is_within(target, DATA_FOLDERS) or source.name == "mnesia" or _is_folder(source / "mnesia")


def _is_folder(path: Path) -> bool:
    return os.path.isdir(path)  # noqa: PTH112 - Path.is_dir raises inside an unreadable folder
