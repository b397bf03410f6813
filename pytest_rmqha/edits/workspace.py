"""A private copy of the user's folder, or of its files in memory, in which edits are tried."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from pathlib import Path

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import Change, MakeExecutable, NotEditable, Splice, decode
from pytest_rmqha.formats.editing.derived import DerivedFile

MAX_FILES = 50_000
MAX_BYTES = 500 * 10**6
KEPT_IMPORTS = 16


@dataclass(frozen=True)
class FileState:
    content: bytes = field(repr=False)
    is_executable: bool

    @classmethod
    def read(cls, path: Path) -> FileState:
        return cls(path.read_bytes(), bool(path.stat().st_mode & stat.S_IXUSR))

    def write(self, path: Path) -> None:
        """Write in place, so that the file keeps its owner, its links and any bind mount."""
        if path.read_bytes() != self.content:
            path.write_bytes(self.content)
        mode = stat.S_IMODE(path.stat().st_mode)
        if self.is_executable != bool(mode & stat.S_IXUSR):
            execute_for_readers = (mode & 0o444) >> 2
            path.chmod(mode | execute_for_readers if self.is_executable else mode & ~0o111)


Revision = Mapping[str, FileState]
"""The files that differ from the user's, by their path within the folder."""


class Workspace:
    """The copy in ``folder``, whose deployment ``read`` imports. ``revision`` is what it holds now."""

    def __init__(self, folder: Path, read: Callable[[], Configuration]) -> None:
        self.folder = folder.resolve()
        self.originals: dict[str, FileState] = {}
        """The user's version of each file that was ever changed."""
        self.revision: Revision = {}
        self._names: dict[Path, str] = {}
        # A search often returns to an earlier revision. The argument serves only as the key.
        self._import = lru_cache(KEPT_IMPORTS)(lambda _changed_files: read())
        self.files = self._import(frozenset())

    def check_out(self, revision: Revision) -> None:
        """Give the copy these files, and import them. Raise UserInputError if they are unusable."""
        for name in revision:
            if name not in self.originals:
                self.originals[name] = FileState.read(self.folder / name)
        for name, original in self.originals.items():
            revision.get(name, original).write(self.folder / name)
        self.revision = {name: state for name, state in revision.items() if state != self.originals[name]}
        self.files = self._import(frozenset(self.revision.items()))

    def apply(self, changes: Iterable[Change]) -> None:
        """Make changes that do not overlap. Raise NotEditable if one concerns a file that is not the user's."""
        changes_by_name: dict[str, list[Change]] = {}
        for change in _move_to_sources(changes):
            changes_by_name.setdefault(self.find_name(change), []).append(change)

        revision = dict(self.revision)
        for name, file_changes in changes_by_name.items():
            revision[name] = _change_file(FileState.read(self.folder / name), file_changes)
        self.check_out(revision)

    def find_name(self, change: Change) -> str:
        """Return the path of a change's file within the folder, with links resolved."""
        origin = change.file.origin
        if origin not in self._names:
            path = origin.resolve()
            if not path.is_relative_to(self.folder) or not path.is_file():
                raise NotEditable(f"{change.file.name} is not a file of your folder")
            self._names[origin] = path.relative_to(self.folder).as_posix()
        return self._names[origin]


class MemoryWorkspace:
    """Holds edits of the balancers' files without a copy of the folder, and so without importing it again."""

    def __init__(self, files: Configuration) -> None:
        self._original = files
        self._own_files: dict[str, ConfigFile] = {}
        self._with_content = cache(_replace_content)  # each version of a file is parsed once
        self.revision: Revision = {}
        self.files = files

    @property
    def edited_files(self) -> dict[ConfigFile, ConfigFile]:
        """The new version of each file that has changed."""
        return {self._own_files[name]: self._revise(self._own_files[name]) for name in sorted(self.revision)}

    def check_out(self, revision: Revision) -> None:
        self.revision = revision
        deployment = self._original.deployment
        services = {}
        for name, service in deployment.services.items():
            services[name] = replace(service, files=tuple(map(self._revise, service.files)))
        revised = Configuration.of_deployment(replace(deployment, services=services))
        # A member that has not changed keeps what the parsers have read from its files.
        unchanged = {name: files for name, files in self.files.members.items() if files == revised.members[name]}
        self.files = replace(revised, members={**revised.members, **unchanged})

    def apply(self, changes: Iterable[Change]) -> None:
        changes_by_name: dict[str, list[Change]] = {}
        for change in changes:
            if not isinstance(change, Splice):
                raise NotEditable("the mode of a file is not in its text")
            changes_by_name.setdefault(self.find_name(change), []).append(change)

        revision = dict(self.revision)
        for name, file_changes in changes_by_name.items():
            file = self._own_files[name]
            state = revision.get(name) or FileState(file.content, file.is_executable)
            revision[name] = _change_file(state, file_changes)
        self.check_out(revision)

    def find_name(self, change: Change) -> str:
        """Return the path of a change's file. Raise NotEditable unless the stack reads it as the user wrote it."""
        file = change.file
        name = str(file.origin)
        if name not in self._own_files:
            is_own = self._original.is_own(file) and not isinstance(file, DerivedFile) and file.origin.is_file()
            if not is_own or file.origin.read_bytes() != file.content:
                raise NotEditable(f"{file.name} is not a file of your folder")
            self._own_files[name] = file
        return name

    def _revise(self, file: ConfigFile) -> ConfigFile:
        state = self.revision.get(str(file.origin))
        return self._with_content(file, state.content) if state else file


def _replace_content(file: ConfigFile, content: bytes) -> ConfigFile:
    return replace(file, content=content)


def _move_to_sources(changes: Iterable[Change]) -> Iterator[Change]:
    """Replace the changes to each derived file with those to the files that it comes from."""
    splices_by_file: dict[DerivedFile, list[Splice]] = {}
    for change in changes:
        if not isinstance(change.file, DerivedFile):
            yield change
        elif isinstance(change, Splice):
            splices_by_file.setdefault(change.file, []).append(change)
        else:
            raise NotEditable(f"the mode of {change.file.name} is set in {change.file.shown_path}")
    for file, splices in splices_by_file.items():
        yield from file.write_back(decode(file.content).apply(splices))


def _change_file(state: FileState, changes: Collection[Change]) -> FileState:
    splices = [change for change in changes if isinstance(change, Splice)]
    for file in {splice.file for splice in splices}:
        if file.content != state.content:
            raise NotEditable(f"the stack reads only a part or an adaptation of {file.shown_path}")
    if splices:
        state = replace(state, content=decode(state.content).apply(splices))
    if any(isinstance(change, MakeExecutable) for change in changes):
        state = replace(state, is_executable=True)
    return state


def copy_folder(source: Path, target: Path, skipped: Collection[Path] = ()) -> None:
    """Copy a folder without Git's data and the ``skipped`` folders. Raise UserInputError if it is too large.

    A link to a place within the folder leads to that place in the copy, so that no edit reaches the original.
    """
    source = source.resolve()
    paths = _list_within_limits(source, {path.resolve() for path in skipped})
    target.mkdir()
    for path in paths:
        copy = target / path.relative_to(source)
        if path.is_symlink():
            destination = Path(os.path.realpath(path))
            if destination.is_relative_to(source):
                destination = Path(os.path.relpath(destination, path.parent))
            copy.symlink_to(destination)
        elif path.is_dir():
            copy.mkdir()
        else:
            shutil.copyfile(path, copy)
            copy.chmod(stat.S_IMODE(path.stat().st_mode) | stat.S_IWUSR)


def _list_within_limits(folder: Path, skipped: Collection[Path]) -> list[Path]:
    paths = []
    size = 0
    for path in _walk(folder, skipped):
        paths.append(path)
        size += path.lstat().st_size
        if len(paths) > MAX_FILES or size > MAX_BYTES:
            expected = f"at most {MAX_FILES:,} files and {MAX_BYTES // 10**6} MB, because the folder is copied"
            remedy = "name a copy of it without data, logs and build results"
            raise UserInputError("folder", f"{folder}, which is larger", expected, remedy)
    return paths


def _walk(folder: Path, skipped: Collection[Path]) -> Iterator[Path]:
    """Yield links, folders and regular files. What cannot be read, such as a broker's data, no run reads either."""
    for path in sorted(folder.iterdir()):
        if path.name == ".git" or path in skipped:
            continue
        if path.is_symlink() or (path.is_file() and os.access(path, os.R_OK)):
            yield path
        elif path.is_dir():
            yield path
            if os.access(path, os.R_OK | os.X_OK):
                yield from _walk(path, skipped)


def write_back(folder: Path, originals: Revision, revision: Revision) -> None:
    """Give the user's folder these files. Raise UserInputError, and change nothing, if one cannot be replaced."""
    for name in revision:
        path = folder / name
        if not path.is_file() or FileState.read(path) != originals[name]:
            expected = "the file that was tested"
            raise UserInputError("--write", f"{path}, which has changed meanwhile", expected, "run the command again")
        if not os.access(path, os.W_OK):
            remedy = "grant write access, and apply the patch"
            raise UserInputError("--write", f"{path}, which is read-only", "a writable file", remedy)
    for name, state in revision.items():
        state.write(folder / name)
