"""Lists a folder that may hold whole copies of ``/etc``, without reading a file or following a link out of it."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.base.text.decoding import decode_text
from pytest_rmqha.deployment.files.tree import select_subfolder
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.findings.notes import format_count

MAX_ENTRIES = 100_000
MAX_NAMED_PER_FOLDER = 3
HEAD_BYTES = 200_000
NEAR_TOP_DEPTH = 3
NEAR_TOP_ENTRIES = 20_000
SKIPPED_FOLDERS = ("node_modules", "vendor", "venv", "mnesia")
TOOL_FOLDERS = (".git", ".hg", ".svn", ".venv", ".tox", ".nox", ".cache", ".terraform", "site-packages")
GIT_SECONDS = 20

_MANIFEST = "manifest.json"
_DISTINCTIVE_RUN_PARTS = ("timeline.jsonl", "verdict.html")
_RUN_PARTS = (_MANIFEST, *_DISTINCTIVE_RUN_PARTS, "configuration", "scenarios")
_MANIFEST_FORMAT = re.compile(r'"format":\s*\d')
"""Matches ``"format": 1``, which tells a run's manifest from that of an application."""
_RUN_NAME = re.compile(r"\d{8}-\d{6}-[0-9a-f]{4}")
"""Matches ``20250131-120000-3fa9``. A run that was killed has no manifest, and is known by its name."""
_ALLURE_RESULT = re.compile(r"(?:[0-9a-f-]{36}|rmqha-verdict)-result\.json")
"""Matches ``UUID-result.json``, the file that Allure writes for each test, and the file of the verdict."""


@dataclass
class Listing:
    """The files of a folder."""

    folder: Path
    files: dict[str, Path] = field(default_factory=dict)
    """The real file for each relative path."""
    broken: list[str] = field(default_factory=list)
    """The links that lead nowhere or out of the folder."""
    closed: list[str] = field(default_factory=list)
    """The sub-folders that this user may not read."""

    def select_below(self, root: str) -> dict[str, Path]:
        """Return the files below a sub-folder, by their paths relative to it."""
        return select_subfolder(self.files, root) if root else dict(self.files)

    def summarise_unused(self, used: Collection[Path]) -> tuple[str, ...]:
        """Return the other files by name, or by folder with a count where there are many."""
        unused = [name for name, path in self.files.items() if path not in used]
        names_by_folder = defaultdict(list)
        for name in sorted(unused + self.broken):
            names_by_folder[_choose_summary_folder(name)].append(name)

        summary = []
        for folder, names in names_by_folder.items():
            if len(names) <= MAX_NAMED_PER_FOLDER:
                summary.extend(names)
            else:
                summary.append(f"{folder}/ ({format_count(len(names), 'file')})")
        return tuple(summary)


def _choose_summary_folder(name: str) -> str:
    """Return the copy of ``/etc`` that holds a file, or else its top-level folder."""
    *folders, _ = name.split("/")
    if "etc" in folders:
        return "/".join(folders[: folders.index("etc") + 1])
    return folders[0] if folders else "."


def is_report(folder: Path) -> bool:
    """Return whether the folder holds the results of a run, which include copies of the configuration."""
    try:
        names = set(os.listdir(folder))  # noqa: PTH208 - no paths are needed, and building them is slow
    except OSError:
        return False

    run_parts = names.intersection(_RUN_PARTS)
    if _is_run_folder(folder, run_parts):
        return True
    return any(_ALLURE_RESULT.fullmatch(name) for name in names)


def _is_run_folder(folder: Path, run_parts: set[str]) -> bool:
    """Return whether these entries come from a run. An application may also have a manifest.json or scenarios/."""
    if run_parts and _RUN_NAME.fullmatch(folder.name):
        return True
    if len(run_parts) <= 1:
        return False
    if run_parts.intersection(_DISTINCTIVE_RUN_PARTS):
        return True
    return _MANIFEST_FORMAT.search(read_head(folder / _MANIFEST)) is not None


def list_folder(folder: Path) -> Listing:
    """List all files that are neither hidden nor in a report. Raise UserInputError if there are too many."""
    listing = Listing(folder)
    links = []
    entry_count = 0
    for parent, subfolders, files in _walk_folders(folder):
        subfolders[:] = [name for name in _sort_visible(subfolders) if not is_report(parent / name)]
        prefix = "".join(f"{part}/" for part in parent.parts[len(folder.parts) :])
        for name in subfolders + _sort_visible(files):
            path = parent / name
            entry_count += 1
            with contextlib.suppress(OSError):  # a folder may be listable but not searchable
                if path.is_symlink():
                    links.append(path)
                elif path.is_dir() and not os.access(path, os.R_OK | os.X_OK):
                    listing.closed.append(prefix + name)
                elif path.is_file():
                    listing.files[prefix + name] = path
        if entry_count > MAX_ENTRIES:
            remedy = "name a folder that holds only the servers' configuration"
            raise UserInputError(f"deployment {folder}", f"more than {MAX_ENTRIES} files", "a smaller folder", remedy)

    for link in links:
        _add_link(listing, link)
    return listing


def _walk_folders(folder: Path) -> Iterator[tuple[Path, list[str], list[str]]]:
    """Do as ``os.walk``, but yield each folder as a path, so that it is not parsed again for each of its entries."""
    for parent, subfolders, files in os.walk(folder):
        yield Path(parent), subfolders, files


def _sort_visible(names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if not name.startswith("."))


def _add_link(listing: Listing, link: Path) -> None:
    """List what a link leads to under the link's name, unless it leaves the folder or forms a loop."""
    name = link.relative_to(listing.folder).as_posix()
    destination = Path(os.path.realpath(link))
    is_inside = destination.is_relative_to(listing.folder)
    is_loop = link.is_relative_to(destination)
    if is_inside and destination.is_file():
        listing.files[name] = destination
    elif is_inside and destination.is_dir() and not is_loop:
        if len(listing.files) < MAX_ENTRIES:
            root = destination.relative_to(listing.folder).as_posix()
            for relative_name, path in listing.select_below(root).items():
                listing.files[f"{name}/{relative_name}"] = path
    else:
        listing.broken.append(name)


def list_near_top(folder: Path) -> Iterator[Path]:
    """Yield the files near the top of a folder that may hold a whole application."""
    entry_count = 0
    for parent, subfolders, names in _walk_folders(folder):
        depth = len(parent.parts) - len(folder.parts)
        if depth < NEAR_TOP_DEPTH:
            subfolders[:] = [name for name in _sort_visible(subfolders) if is_searched(parent / name)]
        else:
            subfolders.clear()

        entry_count += 1 + len(names)  # the folder and its files
        if entry_count > NEAR_TOP_ENTRIES:
            return
        for name in sorted(names):
            path = parent / name
            if os.access(path, os.R_OK) and path.is_file():
                yield path


def search_folder(folder: Path) -> tuple[list[Path], bool]:
    """Return the files at any depth, also hidden ones, and whether these are all.

    Below the top level, the files that Git ignores are left out.
    """
    git_files = _list_git_files(folder)
    walk = _walk_repository(folder, git_files) if git_files else _walk(folder)
    paths = list(itertools.islice(walk, MAX_ENTRIES + 1))
    is_complete = len(paths) <= MAX_ENTRIES
    files = [path for path in dict.fromkeys(paths) if is_file(path)]
    return files, is_complete


def is_searched(folder: Path) -> bool:
    return folder.name not in (*SKIPPED_FOLDERS, *TOOL_FOLDERS) and not is_report(folder)


def _is_nested_repository(path: Path) -> bool:
    return os.path.lexists(path / ".git") and not path.is_symlink()


def _walk(folder: Path) -> Iterator[Path]:
    for parent, subfolders, names in _walk_folders(folder):
        subfolders[:] = sorted(name for name in subfolders if is_searched(parent / name))
        for name in sorted(names):
            yield parent / name


def _walk_repository(folder: Path, git_files: Sequence[Path]) -> Iterator[Path]:
    """Yield everything at the top level, and then the files that Git lists, including those of submodules."""
    subfolders: set[Path] = set()
    for path in git_files:
        subfolders.update(parent for parent in path.parents if folder in parent.parents)
    skipped_folders = {subfolder for subfolder in subfolders if not is_searched(subfolder)}

    yield from sorted(folder.iterdir())
    for path in git_files:
        if skipped_folders.intersection(path.parents):
            continue
        if _is_nested_repository(path) and is_searched(path):
            yield from _walk(path)
        else:
            yield path


def _list_git_files(folder: Path) -> list[Path]:
    """Return the tracked and the new files, or nothing outside a repository. A submodule is one entry."""
    if not _is_in_repository(folder):
        return []
    command = ["git", "-c", "core.fsmonitor=false", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    # In a Git hook, GIT_DIR and its relatives point to the hook's repository.
    environment = {key: value for key, value in os.environ.items() if not key.startswith("GIT_")}
    try:
        result = subprocess.run(
            command, cwd=folder, env=environment, capture_output=True, timeout=GIT_SECONDS, check=True
        )
    except (OSError, subprocess.SubprocessError):
        return []
    return [folder / os.fsdecode(name) for name in result.stdout.split(b"\0") if name not in (b"", b"./")]


def _is_in_repository(folder: Path) -> bool:
    """Return whether Git may find a repository. Starting it to ask takes longer than listing most folders."""
    real_folder = Path(os.path.realpath(folder))
    return any(os.path.lexists(parent / ".git") for parent in (real_folder, *real_folder.parents))


def is_file(path: str | Path) -> bool:
    """Return whether there is a file at a path that the user wrote."""
    return os.path.isfile(path)  # noqa: PTH113 - Path.is_file raises for an unreadable folder or a very long name


def read_head(path: Path) -> str:
    """Return the start of a file for recognising it, or nothing if it is unreadable."""
    try:
        with path.open("rb") as stream:
            return decode_text(stream.read(HEAD_BYTES))
    except OSError:
        return ""
