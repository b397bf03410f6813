"""Lists a folder that may hold whole copies of ``/etc``, without reading a file or following a link out of it."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.checkers.notes import format_count
from pytest_rmqha.config.source.config_file import convert_to_utf8
from pytest_rmqha.errors import UserInputError

MAX_ENTRIES = 100_000
MAX_NAMED = 3
HEAD_BYTES = 200_000
NEAR_DEPTH, NEAR_ENTRIES = 3, 20_000
SKIPPED_FOLDERS = ("node_modules", "vendor", "venv", "mnesia")
TOOL_FOLDERS = (".git", ".hg", ".svn", ".venv", ".tox", ".nox", ".cache", ".terraform", "site-packages")
GIT_SECONDS = 20
_RUN_PARTS = ("manifest.json", "timeline.jsonl", "verdict.html", "configuration", "scenarios")


@dataclass
class Listing:
    """``files`` maps relative paths to real files. ``broken`` holds the links that lead nowhere or out of the folder."""

    folder: Path
    files: dict[str, Path] = field(default_factory=dict)
    broken: list[str] = field(default_factory=list)

    def select_below(self, root: str) -> dict[str, Path]:
        """Return the files below a sub-folder, by their paths relative to it."""
        prefix = f"{root}/" if root else ""
        return {name.removeprefix(prefix): path for name, path in self.files.items() if name.startswith(prefix)}

    def summarise_unused(self, used: Collection[Path]) -> tuple[str, ...]:
        """Return the other files by name, or by folder with a count where there are many."""
        groups = defaultdict(list)
        for name in sorted([*(name for name, path in self.files.items() if path not in used), *self.broken]):
            parts = name.split("/")[:-1]
            groups["/".join(parts[: parts.index("etc") + 1] if "etc" in parts else parts[:1])].append(name)
        found: list[str] = []
        for place, names in groups.items():
            found += names if len(names) <= MAX_NAMED else [f"{place or '.'}/ ({format_count(len(names), 'file')})"]
        return tuple(found)


def is_report(folder: Path) -> bool:
    """Return whether the folder holds the results of a run, which include copies of the configuration."""
    try:
        names = {path.name for path in folder.iterdir()}
    except OSError:
        return False
    parts = names.intersection(_RUN_PARTS)
    if len(parts) > 1 and (
        parts & {*_RUN_PARTS[1:3]} or re.search(r'"format":\s*\d', read_head(folder / _RUN_PARTS[0]))
    ):
        return True
    is_named = re.fullmatch(r"\d{8}-\d{6}-[0-9a-f]{4}", folder.name)  # a run that was killed has no manifest
    return bool(parts and is_named) or any(re.fullmatch(r"[0-9a-f-]{36}-result\.json", name) for name in names)


def list_folder(folder: Path) -> Listing:
    """List all files that are neither hidden nor in a report. Raise UserInputError if there are too many."""
    listing, links, count = Listing(folder), [], 0
    for place, folders, files in os.walk(folder):
        folders[:] = sorted(name for name in folders if name[0] != "." and not is_report(Path(place, name)))
        for path in (Path(place, name) for name in (*folders, *sorted(files)) if not name.startswith(".")):
            count += 1
            with contextlib.suppress(OSError):  # a folder may be listable but not searchable
                if path.is_symlink():
                    links.append(path)
                elif path.is_file():
                    listing.files[path.relative_to(folder).as_posix()] = path
        if count > MAX_ENTRIES:
            remedy = "name a folder that holds only the servers' configuration"
            raise UserInputError(f"deployment {folder}", f"more than {MAX_ENTRIES} files", "fewer", remedy)
    for link in links:
        name, real = link.relative_to(folder).as_posix(), Path(os.path.realpath(link))
        if real.is_relative_to(folder) and real.is_file():
            listing.files[name] = real
        elif real.is_relative_to(folder) and real.is_dir() and not link.is_relative_to(real):
            below = listing.select_below(real.relative_to(folder).as_posix())
            listing.files |= {f"{name}/{key}": path for key, path in below.items() if len(listing.files) < MAX_ENTRIES}
        else:
            listing.broken.append(name)
    return listing


def list_near_top(folder: Path) -> Iterator[Path]:
    """Yield the files near the top of a folder that may hold a whole application."""
    budget = NEAR_ENTRIES
    for place, folders, names in os.walk(folder):
        is_deep = len(Path(place).relative_to(folder).parts) >= NEAR_DEPTH
        folders[:] = sorted(one for one in folders if not is_deep and one[0] != "." and _is_searched(Path(place, one)))
        if (budget := budget - len(names) - 1) < 0:
            return
        paths = (Path(place, name) for name in sorted(names))
        yield from (path for path in paths if os.access(path, os.R_OK) and path.is_file())


def search_folder(folder: Path) -> tuple[list[Path], bool]:
    """Return the files at any depth, also hidden ones, and whether these are all.

    Below the top level, the files that Git ignores are left out.
    """
    listed = _list_git_files(folder)
    paths = _walk(folder)
    if listed:
        below = {place for path in listed for place in path.parents if folder in place.parents}
        skipped = {place for place in below if not _is_searched(place)}
        kept = (path for path in listed if skipped.isdisjoint(path.parents))
        nested = (_walk(path) if _is_nested(path) else [path] for path in kept)
        paths = itertools.chain(sorted(folder.iterdir()), itertools.chain.from_iterable(nested))
    found = list(itertools.islice(paths, MAX_ENTRIES + 1))
    return list(filter(os.path.isfile, dict.fromkeys(found))), len(found) <= MAX_ENTRIES


def _is_searched(folder: Path) -> bool:
    return folder.name not in (*SKIPPED_FOLDERS, *TOOL_FOLDERS) and not is_report(folder)


def _is_nested(path: Path) -> bool:
    """Return whether an entry of Git's list is a repository of its own."""
    return os.path.lexists(path / ".git") and not path.is_symlink() and _is_searched(path)


def _walk(folder: Path) -> Iterator[Path]:
    for place, folders, names in os.walk(folder):
        folders[:] = sorted(one for one in folders if _is_searched(Path(place, one)))
        yield from (Path(place, name) for name in sorted(names))


def _list_git_files(folder: Path) -> list[Path]:
    """Return the tracked and the new files, or nothing outside a repository. A submodule is one entry."""
    command = ["git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    own = {key: value for key, value in os.environ.items() if not key.startswith("GIT_")}  # as set in a hook
    try:
        done = subprocess.run(command, cwd=folder, env=own, capture_output=True, timeout=GIT_SECONDS, check=True)
    except (OSError, subprocess.SubprocessError):
        return []
    return [folder / os.fsdecode(name) for name in done.stdout.split(b"\0") if name not in (b"", b"./")]


def read_head(path: Path) -> str:
    """Return the start of a file for recognising it, or nothing if it is unreadable."""
    try:
        with path.open("rb") as stream:
            return convert_to_utf8(stream.read(HEAD_BYTES)).decode(errors="replace")
    except OSError:
        return ""
