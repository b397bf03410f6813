"""Names the archives that hold a host's files and have not been unpacked. It reads only their tables of contents."""

from __future__ import annotations

import itertools
import re
import shlex
import tarfile
import zipfile
from collections.abc import Collection, Sequence
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.deployment.listing import MAX_ENTRIES
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.servers.layout import PROGRAMS, Layout, is_backup, is_main_name
from pytest_rmqha.errors import UserInputError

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


def reject_archives(layout: Layout, ignored: Collection[str], notes: Notes) -> None:
    """Raise UserInputError for archives with main files.

    Beside other files, one that is a backup, unreadable or partly unpacked only gets a note.
    """
    listing = layout.listing
    command_by_archive = {}
    for name, path in layout.list_loose_files().items():
        archive = PurePosixPath(name)
        match = _ARCHIVE_NAME.fullmatch(archive.name)
        if match is None:
            continue
        stem = match["stem"]
        if stem in ignored or any(part in ignored for part in archive.parts):
            continue

        entries = _list_main_files(path)
        target = _choose_target(archive.parent, stem, entries or ())
        unpacked_entries = [entry for entry in entries or () if str(target / entry) in listing.files]
        host_has_folder = target != archive.parent and bool(listing.select_below(str(target)))
        if host_has_folder or unpacked_entries == entries:
            continue

        command = format_unpack_command(listing.folder / name, listing.folder / target)
        may_be_irrelevant = entries is None or bool(unpacked_entries) or is_backup(f"{archive.parent}/{stem}")
        if layout.kinds and may_be_irrelevant:
            notes.assume(f"The archive {name} is not read. If it holds a host's current files, unpack it ({command}).")
        else:
            command_by_archive[name] = command

    if command_by_archive:
        got = f"archives ({', '.join(command_by_archive)})"
        commands = " && ".join(command_by_archive.values())
        raise UserInputError(f"deployment {listing.folder}", got, "unpacked files", f"unpack them ({commands})")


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
    folder = shlex.quote(str(target))
    template = _COMMAND_BY_SUFFIX.get(archive.suffix.lower(), _TAR_COMMAND)
    command = template.format(archive=shlex.quote(str(archive)), folder=folder)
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
