"""Writes, replaces and removes files, so that a command touches only what it wrote.

An output goes into a new or empty place, or replaces a file whose content shows that it is ours. It is built beside
its target and then moved, so a failure leaves the old one. A symbolic link is followed, and stays a link.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import re
import secrets
import shutil
import stat
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.errors import UserInputError

PRIVATE = 0o600
"""The mode of a file that only its owner can read."""
_MOVE_IT = "move it away, or name another place"


@dataclass(frozen=True)
class OutputKind:
    """A kind of file that we write. ``marker`` is a regular expression that only the content of such a file matches."""

    name: str
    marker: bytes

    def is_at(self, path: Path) -> bool:
        """Return whether the path is a readable file of this kind."""
        try:
            if not path.is_file() or path.stat().st_size == 0:
                return False
            with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
                return re.search(self.marker, content, re.DOTALL) is not None
        except OSError:
            return False

    def may_replace(self, path: Path) -> bool:
        """Return whether nothing is at the path, an empty file, or a file of this kind."""
        if not os.path.lexists(path):
            return True
        is_empty = path.is_file() and path.stat().st_size == 0
        return is_empty or self.is_at(path)

    def require_place(self, path: Path, option: str) -> None:
        """Raise UserInputError unless such a file can be written there without destroying anything."""
        if not self.may_replace(path):
            expected = f"a new file, or an earlier {self.name}"
            raise UserInputError(option, f"{path}, which would be overwritten", expected, _MOVE_IT)
        if path.exists() and not os.access(path, os.W_OK):
            raise UserInputError(option, f"{path}, which is read-only", "a file that can be replaced", _MOVE_IT)
        require_writable(Path(os.path.realpath(path)).parent, option)

    def write(self, path: Path, content: str | bytes, option: str, *, mode: int | None = None) -> None:
        """Write a file of this kind, or raise UserInputError."""
        self.require_place(path, option)
        with _explain_errors(path, option):
            write_file(Path(os.path.realpath(path)), content, mode=mode)

    def remove(self, path: Path) -> None:
        """Remove the file if it is of this kind. We make no links, so a link stays."""
        if self.is_at(path) and not path.is_symlink():
            path.unlink(missing_ok=True)


def write_file(path: Path, content: str | bytes, *, mode: int | None = None) -> None:
    """Write a file in a place that is known to be ours. By default, one that is replaced keeps its mode."""
    data = content.encode("utf-8", "backslashreplace") if isinstance(content, str) else content
    if mode is None and path.is_file():
        mode = stat.S_IMODE(path.stat().st_mode)
    path.parent.mkdir(parents=True, exist_ok=True)
    part = _name_part(path.parent)
    try:
        descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666 if mode is None else mode)
        with os.fdopen(descriptor, "wb") as file:
            if mode is not None:
                os.fchmod(descriptor, mode)  # the umask may have narrowed it
            file.write(data)
        part.replace(path)
    finally:
        part.unlink(missing_ok=True)


def _name_part(folder: Path) -> Path:
    return folder / f".rmqha-{secrets.token_hex(8)}.part"


def require_empty(folder: Path, option: str) -> None:
    """Raise UserInputError unless the folder is new or empty, and can be written."""
    with _explain_errors(folder, option):
        if os.path.lexists(folder) and (not folder.is_dir() or any(folder.iterdir())):
            got = f"{folder}, which is not empty" if folder.is_dir() else f"{folder}, which is not a folder"
            raise UserInputError(option, got, "a new or empty folder", _MOVE_IT)
    require_writable(folder, option)


@contextlib.contextmanager
def build_folder(folder: Path, option: str) -> Iterator[Path]:
    """Yield a folder to fill. Its content is moved into the new or empty ``folder`` if the block succeeds."""
    require_empty(folder, option)
    with _explain_errors(folder, option):
        # An existing folder is kept, because it may be a mount point or the current directory.
        exists = folder.is_dir()
        part = _name_part(folder if exists else folder.parent)
        part.mkdir(parents=True)
        try:
            yield part
            if exists:
                for entry in list(part.iterdir()):
                    entry.rename(folder / entry.name)
            else:
                part.rename(folder)
        finally:
            shutil.rmtree(part, ignore_errors=True)


def require_writable(folder: Path, option: str) -> None:
    """Raise UserInputError unless a file can be made in the folder, or else in its nearest existing parent."""
    existing = find_nearest_existing(folder)
    if not existing.is_dir():
        remedy = f"{existing} is a file: name another place"
        raise UserInputError(option, str(folder), "a folder that can be made", remedy)
    with _explain_errors(folder, option), tempfile.TemporaryFile(dir=existing):
        pass


def find_nearest_existing(path: Path) -> Path:
    while not os.path.lexists(path) and path != path.parent:
        path = path.parent
    return path


@contextlib.contextmanager
def _explain_errors(path: Path, option: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise UserInputError(
            option,
            f"{path}, which cannot be written ({error.strerror})",
            f"a place that user id {os.geteuid()} can write to",
            "give this user the right and the space to write there, or name another place",
        ) from None
