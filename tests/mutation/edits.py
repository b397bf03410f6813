"""Edits of a configuration folder.

An edit that cannot be applied raises EditFailed, so a mutant never silently equals the reference.
"""

from __future__ import annotations

import codecs
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from pytest_rmqha.backends.containers.members.certificate import generate_pem


class EditFailed(Exception):
    """The configuration does not contain what the edit expects."""


class Edit(Protocol):
    """A change to one file, whose path ``file`` is relative to the configuration folder."""

    @property
    def file(self) -> str: ...
    def apply(self, folder: Path) -> None: ...


@dataclass(frozen=True)
class Replaced:
    """Replaces ``old``, which must occur exactly ``times`` times, with ``new``."""

    file: str
    old: str
    new: str
    times: int = 1

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        if not path.is_file():
            raise EditFailed(f"{self.file}: there is no such file in {folder}")
        text = path.read_text(encoding="utf-8")
        expectation = f"{self.file}: {self.old!r} was to be replaced {self.times} times"
        if self.old == self.new:
            raise EditFailed(f"{expectation}: old and new are the same")
        if text.count(self.old) != self.times:
            raise EditFailed(f"{expectation}: found {text.count(self.old)} times")
        path.write_text(text.replace(self.old, self.new), encoding="utf-8")


@dataclass(frozen=True)
class Mode:
    """Changes the permissions of a file."""

    file: str
    mode: int

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        if not path.is_file() or path.stat().st_mode & 0o777 == self.mode:
            raise EditFailed(f"{self.file}: is not there, or has mode {self.mode:o} already")
        path.chmod(self.mode)


@dataclass(frozen=True)
class Added:
    """Adds a new file."""

    file: str
    text: str

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        if path.exists():
            raise EditFailed(f"{self.file}: is there already")
        path.parent.mkdir(exist_ok=True)
        path.write_text(self.text, encoding="utf-8")


@dataclass(frozen=True)
class OwnCopy:
    """Gives a member its own copy of a shared file, so that later edits can affect only that member."""

    member: str
    name: str

    @property
    def file(self) -> str:
        return f"{self.member}/{self.name}"

    def apply(self, folder: Path) -> None:
        source = folder / self.name
        path = folder / self.member / self.name
        if not source.is_file() or path.exists():
            raise EditFailed(f"{self.file}: {self.name} is not there to be copied, or the member has one already")
        path.parent.mkdir(exist_ok=True)
        shutil.copy2(source, path)


@dataclass(frozen=True)
class Shared:
    """Turns a member's own file into the shared one. Use ``Removed`` for the other members' copies."""

    member: str
    name: str

    @property
    def file(self) -> str:
        return self.name

    def apply(self, folder: Path) -> None:
        source = folder / self.member / self.name
        path = folder / self.name
        if not source.is_file() or path.exists():
            raise EditFailed(f"{self.file}: {self.member} has none of its own, or everybody has one already")
        source.rename(path)
        _remove_if_empty(source.parent)


@dataclass(frozen=True)
class Removed:
    """Removes a file. A run then uses the reference's file, unless another file takes its place."""

    file: str

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        if not path.is_file():
            raise EditFailed(f"{self.file}: there is no such file in {folder}")
        path.unlink()
        _remove_if_empty(path.parent)


@dataclass(frozen=True)
class SavedOnWindows:
    """Adds a byte order mark and converts the line endings to CRLF."""

    file: str

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        content = path.read_bytes() if path.is_file() else b""
        if not content or content.startswith(codecs.BOM_UTF8) or b"\r\n" in content:
            raise EditFailed(f"{self.file}: is not there, or was saved that way already")
        path.write_bytes(codecs.BOM_UTF8 + content.replace(b"\n", b"\r\n"))


@dataclass(frozen=True)
class Certificate:
    """Adds a newly generated certificate and key, so that the repository holds no key."""

    file: str

    def apply(self, folder: Path) -> None:
        path = folder / self.file
        if path.exists():
            raise EditFailed(f"{self.file}: is there already")
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(generate_pem())


def _remove_if_empty(folder: Path) -> None:
    if not any(folder.iterdir()):
        folder.rmdir()


def copy_reference(reference: Path, folder: Path, over: Path | None = None) -> Path:
    """Copy the reference to ``folder``, and overlay it with ``over``, the files of another release series."""
    shutil.copytree(reference, folder)
    if over:
        shutil.copytree(over, folder, dirs_exist_ok=True)
    return folder


def write_edited(reference: Path, folder: Path, edits: tuple[Edit, ...], *, over: Path | None = None) -> Path:
    """Copy the reference to ``folder``, which must not exist, and apply the edits in order."""
    if not edits:
        raise EditFailed("a change without an edit is the reference itself")
    copy_reference(reference, folder, over)
    for edit in edits:
        edit.apply(folder)
    return folder
