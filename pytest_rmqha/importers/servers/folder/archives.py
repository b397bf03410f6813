"""Finds archives with a host's files that the user has not unpacked, and that a run would therefore overlook.

Only their tables of contents are read. An archive matters if it holds a program's *main file*, such as haproxy.cfg.
"""

from __future__ import annotations

import itertools
import re
import tarfile
import zipfile
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.text.advice import (
    Command,
    advise,
    quote_word,
)
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.common.listing import MAX_ENTRIES, Listing
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.servers.folder.layout import Layout
from pytest_rmqha.importers.servers.folder.main_files import PROGRAMS, is_backup, is_main_name

MAX_BYTES = 100_000_000
_TAR_COMMAND = "tar -xf {archive} -C {folder}"
_COMMAND_BY_SUFFIX = {
    ".zip": "unzip -qn {archive} -d {folder}",
    ".7z": "7z x {archive} -o{folder}",
    ".rar": "unrar x {archive} {folder}/",
}
_ARCHIVE_NAME = re.compile(r"(?P<stem>.+?)\.(?:tar(?:\.\w{1,4})?|t[gx]z|tbz2?|tzst|zip|7z|rar)", re.IGNORECASE)
"""Matches ``mq1-etc.tar.gz``. ``Path.stem`` would keep half of such a suffix."""
_GENERIC_AFFIX = re.compile(r"^(?:etc|configs?|conf)(?:[-_.]|$)|[-_.](?:etc|configs?|conf)$", re.IGNORECASE)
"""Matches ``-etc`` in ``mq1-etc``, or ``config_`` in ``config_mq1``. The rest is taken for the host's name."""
_LEADING_SLASH = re.compile(r"^\.?/")
"""Matches the start of ``./etc`` or ``/etc``, which unpacking drops."""


@dataclass(frozen=True)
class _Archive:
    """An archive in the user's folder. Its paths are relative to that folder."""

    path: PurePosixPath
    stem: str
    """Its name without the suffixes: ``mq1-etc`` for ``mq1-etc.tar.gz``."""
    main_files: Sequence[str] | None
    """The main files in it, or None if it cannot be read."""

    @property
    def target(self) -> PurePosixPath:
        """Return the folder into which it should be unpacked."""
        return _choose_target(self.path.parent, self.stem, self.main_files or ())

    def needs_unpacking(self, listing: Listing) -> bool:
        """Return whether it may hold a main file that the folder lacks."""
        host_has_folder = self.target != self.path.parent and bool(listing.select_below(str(self.target)))
        if host_has_folder:
            return False
        if self.main_files is None:
            return True
        return not all(self._is_unpacked(name, listing) for name in self.main_files)

    def may_be_irrelevant(self, listing: Listing) -> bool:
        """Return whether it is unreadable, partly unpacked, or named like a backup."""
        if self.main_files is None:
            return True
        is_partly_unpacked = any(self._is_unpacked(name, listing) for name in self.main_files)
        return is_partly_unpacked or is_backup(f"{self.path.parent}/{self.stem}")

    def _is_unpacked(self, name: str, listing: Listing) -> bool:
        return str(self.target / name) in listing.files


def reject_archives(layout: Layout, ignored: Collection[str], notes: Notes) -> None:
    """Raise UserInputError for the archives that need unpacking, except those of the ``ignored`` hosts.

    If the folder has other main files to test, an archive that may be irrelevant only gets a note.
    """
    listing = layout.listing
    has_main_files = bool(layout.kinds)
    command_by_archive = {}
    for archive in _find_archives(layout, ignored):
        if not archive.needs_unpacking(listing):
            continue
        name = str(archive.path)
        command = format_unpack_command(listing.folder / name, listing.folder / archive.target)
        if has_main_files and archive.may_be_irrelevant(listing):
            notes.assume(f"The archive {name} is not read. If it holds a host's current files, unpack it ({command}).")
        else:
            command_by_archive[name] = command

    if command_by_archive:
        got = f"archives ({', '.join(command_by_archive)})"
        advice = advise(Command(" && ".join(command_by_archive.values())), when="to unpack them")
        raise UserInputError(f"deployment {listing.folder}", got, "unpacked files", [advice])


def _find_archives(layout: Layout, ignored: Collection[str]) -> Iterator[_Archive]:
    for name, real_path in layout.list_loose_files().items():
        path = PurePosixPath(name)
        match = _ARCHIVE_NAME.fullmatch(path.name)
        if match is None:
            continue
        is_ignored = match["stem"] in ignored or any(part in ignored for part in path.parts)
        if not is_ignored:
            yield _Archive(path, match["stem"], _list_main_files(real_path))


def _choose_target(parent: PurePosixPath, stem: str, entries: Sequence[str]) -> PurePosixPath:
    """Return where to unpack an archive, so that its files end up in a folder that is named after their host."""
    host = _GENERIC_AFFIX.sub("", stem)
    top_folders = {entry.partition("/")[0] for entry in entries if "/" in entry}
    host_folders = top_folders - {"etc", "usr", *PROGRAMS}
    if host_folders or host == parent.name:
        return parent
    return parent / host


def format_unpack_command(archive: Path, target: Path) -> str:
    """Return the shell command, or nothing if the file is not an archive."""
    if not _ARCHIVE_NAME.fullmatch(archive.name):
        return ""
    folder = quote_word(str(target))
    template = _COMMAND_BY_SUFFIX.get(archive.suffix.lower(), _TAR_COMMAND)
    command = template.format(archive=quote_word(str(archive)), folder=folder)
    return f"mkdir -p {folder} && {command}"


def _list_main_files(path: Path) -> list[str] | None:
    """Return the main files in an archive, or None if it is too large, damaged, or in another format."""
    try:
        if path.stat().st_size > MAX_BYTES:
            return None
        entries = _read_table_of_contents(path)
    except Exception:  # each decompressor has its own errors
        return None

    main_files = []
    for entry in entries:
        name = _LEADING_SLASH.sub("", entry)
        is_hidden = any(part.startswith(".") for part in name.split("/"))
        if is_main_name(name) and not is_hidden:
            main_files.append(name)
    return main_files


def _read_table_of_contents(path: Path) -> list[str]:
    if path.suffix.lower() == ".zip":
        with zipfile.ZipFile(path) as zip_archive:
            return [name.replace("\\", "/") for name in zip_archive.namelist()]
    with tarfile.open(path) as tar_archive:
        return [entry.name for entry in itertools.islice(tar_archive, MAX_ENTRIES) if not entry.isdir()]
