"""Lists a folder that may hold whole copies of ``/etc``, without reading a file or following a link out of it."""

from __future__ import annotations

import contextlib
import os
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


def list_folder(folder: Path) -> Listing:
    """List all files that are not hidden. Raise UserInputError if there are too many."""
    listing, links, count = Listing(folder), [], 0
    for place, folders, files in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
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
        folders[:] = sorted(one for one in folders if not is_deep and one[0] != "." and one not in SKIPPED_FOLDERS)
        if (budget := budget - len(names) - 1) < 0:
            return
        paths = (Path(place, name) for name in sorted(names))
        yield from (path for path in paths if os.access(path, os.R_OK) and path.is_file())


def read_head(path: Path) -> str:
    """Return the start of a file for recognising it, or nothing if it is unreadable."""
    try:
        with path.open("rb") as stream:
            return convert_to_utf8(stream.read(HEAD_BYTES)).decode(errors="replace")
    except OSError:
        return ""
