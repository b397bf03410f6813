"""Finds the changed files in a folder of servers' files that the copy does not get, such as a firewall's rules."""

from __future__ import annotations

import filecmp
from collections.abc import Collection, Mapping
from pathlib import Path

from pytest_rmqha.deployment.configuration import Configuration

_DOCUMENTS = (".md", ".rst", ".txt")


def select_other_files(files: Configuration, listing: Mapping[str, Path]) -> set[str]:
    """Return the names in the listing of the files that are neither given to a member nor documents."""
    copied = [file for member in files.members.values() for file in member]
    if files.imported is not None:
        copied.append(files.imported)
    origins = {file.origin.resolve() for file in copied}
    return {name for name, path in listing.items() if path.resolve() not in origins and path.suffix not in _DOCUMENTS}


def select_changed(names: Collection[str], old: Mapping[str, Path], new: Mapping[str, Path]) -> list[str]:
    """Return the names of the files that were added, removed or changed."""
    return sorted(name for name in names if not _is_same(old.get(name), new.get(name)))


def _is_same(old: Path | None, new: Path | None) -> bool:
    if old is None or new is None:
        return False
    try:
        return filecmp.cmp(old, new, shallow=False)
    except OSError:  # such as a key that only root may read
        return False
