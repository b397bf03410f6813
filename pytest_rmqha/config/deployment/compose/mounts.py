"""Replaces a service's mounts with copies of files and empty volumes, so that a run changes nothing outside itself."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.config.compose.container_settings import ENGINE_SOCKETS
from pytest_rmqha.config.deployment.compose.files import FOLDER
from pytest_rmqha.config.deployment.generated import make_file
from pytest_rmqha.config.deployment.listing import is_report
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.source.config_file import BROKER_TARGETS, ConfigFile, read_file
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import learn

COOKIE = ".erlang.cookie"
MAX_FILES, MAX_MEGABYTES = 5000, 100
DATA = ("/var/lib", "/var/log", "/data", "/bitnami")
MACHINE = (
    *("/proc", "/sys", "/dev", "/run", "/var/run", "/lib/modules", "/var/lib/docker"),
    *(f"/etc/{name}" for name in ("localtime", "timezone", "hosts", "resolv.conf", "passwd", "group", "machine-id")),
    "/usr/share/zoneinfo",
)


def is_within(path: str | Path, folders: Iterable[str | Path]) -> bool:
    return any(PurePosixPath(path).is_relative_to(folder) for folder in folders)


class Copier:
    """Reads files and folders for one service, within the limits on their number and size."""

    def __init__(self, service: str, folder: Path, notes: Notes) -> None:
        self.service, self.folder, self.notes = service, folder, notes
        self.count = self.size = 0

    def show(self, path: Path) -> str:
        return f"./{path.relative_to(self.folder)}" if path.is_relative_to(self.folder) else str(path)

    def read(self, source: Path, target: str) -> list[ConfigFile]:
        """Return the files at ``source``. Links inside it are followed only within it and within the project."""
        real, project = source.resolve(), self.folder.resolve()
        if not real.is_relative_to(project):
            self.notes.assume(f"{real} is outside the project, and is copied to {target}.", self.service)
        try:
            return list(self._walk(source, target, (real, project), ()))
        except OSError as error:
            what, remedy = f"files of service {self.service}", f"make it readable ({error.strerror})"
            raise UserInputError(what, error.filename, "a readable file or folder", remedy) from None

    def _walk(self, path: Path, target: str, roots: tuple[Path, ...], above: tuple[Path, ...]) -> Iterator[ConfigFile]:
        real = Path(os.path.realpath(path))
        if not is_within(real, roots):
            self.notes.substitute(f"{self.show(path)} is not copied: it is a link out of the project.", self.service)
        elif real.is_file():
            self._count(path, real.stat().st_size)
            file = read_file(path, target)
            yield ConfigFile(posixpath.basename(target), path, target, file.content, file.mode)
        elif real.is_dir() and real not in above:
            self._count(path, 0)
            entries = sorted(one for one in path.iterdir() if one.name != ".git" and not is_report(one))
            if not entries:
                yield ConfigFile("", path, f"{target}/", b"", 0o755)
            for one in entries:
                yield from self._walk(one, posixpath.join(target, one.name), roots, (*above, real))

    def _count(self, path: Path, size: int) -> None:
        self.count, self.size = self.count + 1, self.size + size
        if self.count > MAX_FILES or self.size > MAX_MEGABYTES * 2**20:
            expected = f"at most {MAX_FILES} files and {MAX_MEGABYTES} MB, because they are copied"
            remedy = "mount only what the service reads, or use a named volume for its data"
            raise UserInputError(f"files of service {self.service}", f"too much at {self.show(path)}", expected, remedy)


@dataclass
class Mounts:
    """What replaces the mounts. The fields are those of ``Service``; ``files`` is keyed by target."""

    files: dict[str, ConfigFile] = field(default_factory=dict)
    volumes: list[str] = field(default_factory=list)
    hidden: list[str] = field(default_factory=list)
    tmpfs: list[str] = field(default_factory=list)


def copy_mounts(name: str, body: Mapping[str, Any], project: Mapping[str, Any], notes: Notes) -> Mounts:
    """Return the replacements for a service's volumes, configs and secrets."""
    found, copier = Mounts(), Copier(name, Path(project[FOLDER]), notes)
    lenders = (project["services"].get(str(one).partition(":")[0], {}) for one in body.get("volumes_from", ()))
    mounts = {mount["target"]: mount for one in (*lenders, body) for mount in one.get("volumes", ())}
    for target, mount in sorted(mounts.items()):
        found.files = {place: file for place, file in found.files.items() if not is_within(place, [target])}
        if mount.get("type") == "bind":
            _copy_bind(Path(mount["source"]), target, copier, found)
        elif mount.get("type") == "tmpfs":
            found.tmpfs.append(target)
        else:
            found.volumes.append(target)
            if mount.get("source"):
                notes.substitute(f"an empty volume replaces the named volume at {target}.", name)
    for kind in ("configs", "secrets"):
        for entry in body.get(kind, ()):
            declared = (project.get(kind) or {}).get(entry["source"]) or {}
            target = posixpath.join("/run/secrets" if kind == "secrets" else "/", str(entry["target"]))
            if "content" in declared:
                found.files[target] = make_file(target, str(declared["content"]))
            elif declared.get("file") and Path(declared["file"]).exists():
                found.files |= {file.target: file for file in copier.read(Path(declared["file"]), target)}
            elif not target.endswith(COOKIE):
                what, expected = f"{kind} of service {name}", "a file, a variable or inline content"
                got = f"{entry['source']} ({declared.get('file') or 'not in the project'})"
                raise UserInputError(what, got, expected, "create it with a value for tests")
            if kind == "secrets" and target in found.files and len(found.files[target].lines) == 1:
                learn([found.files[target].text.strip()])
    return found


def _is_of_the_machine(path: Path) -> bool:
    """Return whether the path is one of the machine's own, or holds one or the whole home folder."""
    return is_within(path, MACHINE) or any(is_within(one, [path]) for one in (*MACHINE, os.path.expanduser("~")))  # noqa: PTH111 - never raises


def _copy_bind(source: Path, target: str, copier: Copier, found: Mounts) -> None:
    name, notes = copier.service, copier.notes
    places = [path for path in (source, Path(os.path.realpath(source))) if not path.is_relative_to(copier.folder)]
    if source.name in ENGINE_SOCKETS or any(map(_is_of_the_machine, places)):
        notes.substitute(f"{source} belongs to the machine, and is not mounted.", name)
    elif os.path.isfile(source):  # noqa: PTH113 - unlike Path, false inside an unreadable folder
        found.files |= {file.target: file for file in copier.read(source, target)}
    elif target.endswith(COOKIE):
        notes.assume(f"{copier.show(source)} is not a file, and is not mounted.", name)
    elif is_within(target, DATA) or source.name == "mnesia" or os.path.isdir(source / "mnesia"):  # noqa: PTH112
        found.volumes.append(target)
        notes.substitute(f"an empty volume replaces the host folder at {target}.", name)
        for kept in (one for one in (COOKIE, *BROKER_TARGETS) if os.access(source / one, os.R_OK)):
            found.files |= {file.target: file for file in copier.read(source / kept, f"{target}/{kept}")}
    elif os.path.isdir(source):  # noqa: PTH112
        found.files |= {file.target: file for file in copier.read(source, target)}
        found.volumes.append(target)
        found.hidden.append(target)
    elif os.path.exists(source):  # noqa: PTH110
        notes.substitute(f"{copier.show(source)} is a socket or a device, and is not mounted.", name)
    else:
        found.volumes.append(target)
        found.hidden.append(target)
        notes.assume(f"{copier.show(source)} does not exist, so {target} is an empty folder.", name)
