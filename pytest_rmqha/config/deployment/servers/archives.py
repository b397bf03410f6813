"""Names the archives that hold a host's files and have not been unpacked. It reads only their tables of contents."""

from __future__ import annotations

import contextlib
import itertools
import re
import shlex
import tarfile
import zipfile
from collections.abc import Collection
from pathlib import Path, PurePosixPath

from pytest_rmqha.config.deployment.listing import MAX_ENTRIES
from pytest_rmqha.config.deployment.notes import Notes
from pytest_rmqha.config.deployment.servers.layout import PROGRAMS, Layout, is_backup, is_main_name
from pytest_rmqha.errors import UserInputError

MAX_BYTES = 100_000_000
_ARCHIVE = re.compile(r"(.+?)\.(tar(?:\.\w{1,4})?|t[gx]z|tbz2?|tzst|zip|7z|rar)", re.IGNORECASE)
_COMMANDS = {".zip": "unzip -qn {} -d {}", ".7z": "7z x {} -o{}", ".rar": "unrar x {} {}/"}
_AFFIX = re.compile(r"^(?:etc|configs?|conf)(?:[-_.]|$)|[-_.](?:etc|configs?|conf)$", re.IGNORECASE)


def reject_archives(layout: Layout, ignored: Collection[str], notes: Notes) -> None:
    """Raise UserInputError for archives with main files.

    Beside other files, one that is a backup, unreadable or partly unpacked only gets a note.
    """
    commands, has_files = {}, any(place.main for place in (layout.shared, *layout.hosts.values()))
    for name, path in layout.list_loose_files().items():
        match = _ARCHIVE.fullmatch(PurePosixPath(name).name)
        if match is None or any(part in ignored for part in (match[1], *name.split("/"))):
            continue
        entries, parent = _list_main_files(path), PurePosixPath(name).parent
        host = _AFFIX.sub("", match[1])
        has_folders = any("/" in one and one.split("/")[0] not in ("etc", "usr", *PROGRAMS) for one in entries or ())
        target = parent if has_folders or host == parent.name else parent / host
        is_unpacked = target != parent and layout.listing.select_below(str(target))
        present = [one for one in entries or () if str(target / one) in layout.listing.files]
        if is_unpacked or present == entries:
            continue
        command = format_unpack_command(layout.listing.folder / name, layout.listing.folder / target)
        if has_files and (entries is None or present or is_backup(f"{parent}/{match[1]}")):
            notes.assume(f"The archive {name} is not read. If it holds a host's current files, unpack it ({command}).")
        else:
            commands[name] = command
    if commands:
        got, remedy = f"archives ({', '.join(commands)})", f"unpack them ({' && '.join(commands.values())})"
        raise UserInputError(f"deployment {layout.listing.folder}", got, "unpacked files", remedy)


def format_unpack_command(archive: Path, target: Path) -> str:
    """Return the shell command, or nothing if the file is not an archive."""
    source, into = shlex.quote(str(archive)), shlex.quote(str(target))
    command = _COMMANDS.get(archive.suffix.lower(), "tar -xf {} -C {}").format(source, into)
    return f"mkdir -p {into} && {command}" if _ARCHIVE.fullmatch(archive.name) else ""


def _list_main_files(path: Path) -> list[str] | None:
    """Return the main files in an archive, or None if it is too large, damaged, or in another format."""
    with contextlib.suppress(Exception):  # each decompressor has its own errors
        if path.stat().st_size <= MAX_BYTES:
            if path.suffix.lower() == ".zip":
                with zipfile.ZipFile(path) as zipped:
                    names = [name.replace("\\", "/") for name in zipped.namelist()]
            else:
                with tarfile.open(path) as tar:
                    names = [one.name for one in itertools.islice(tar, MAX_ENTRIES) if not one.isdir()]
            return [n for one in names if is_main_name(n := re.sub(r"^\.?/", "", one)) and "/." not in f"/{n}"]
    return None
