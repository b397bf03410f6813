"""Shortens the paths in text for the terminal. Stored results and ``--json`` keep the absolute ones."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from pathlib import Path

from pytest_rmqha.base.masking.known import clean, exempt_path


def shorten_path(path: Path) -> str:
    """Return the path relative to the current folder, unless the absolute one is shorter."""
    shortest = min(os.path.relpath(path), str(path), key=len)
    exempt_path(shortest)
    if clean(shortest) != shortest and not Path(shortest).is_absolute():
        # The name alone equals a secret, which must stay masked elsewhere.
        shortest = f"./{shortest}"
        exempt_path(shortest)
    return shortest


def shorten_paths(text: str, folder: Path | None) -> str:
    """Return the text with the files of a folder relative to it, and the folder itself relative to the current one."""
    if folder is None:
        return text
    # For /srv/mq, this matches in "(/srv/mq/a.cfg:3)" and "/srv/mq: ...", but not in /old/srv/mq or /srv/mq-2.
    mention = re.compile(rf"(?<![\w./-]){re.escape(str(folder))}(?:(?P<slash>/)(?=\S)|(?![\w/-]|\.\w))")
    return mention.sub(lambda match: "" if match["slash"] else shorten_path(folder), text)


def join_copies(positions: Iterable[str], wording: str = "{first} (also {folders})") -> list[str]:
    """Name a line once if several hosts' folders have it: ``lb1/haproxy.cfg:19 (also lb2, lb3)``.

    The caller gives the positions of one text. They are copies if their paths differ in one folder only.
    """
    other_folders: dict[str, list[str]] = {}
    depths: dict[str, int] = {}  # of the folder in which the copies differ
    firsts_by_line: dict[str, list[str]] = {}  # only positions with the same file name and line can be copies
    for position in dict.fromkeys(positions):
        firsts = firsts_by_line.setdefault(position.rpartition("/")[2], [])
        for first in firsts:
            depth = _find_differing_folder(first, position)
            if depth is not None and depths.setdefault(first, depth) == depth:
                other_folders[first].append(position.split("/")[depth])
                break
        else:
            other_folders[position] = []
            firsts.append(position)
    return [
        wording.format(first=first, folders=", ".join(folders)) if folders else first
        for first, folders in other_folders.items()
    ]


def _find_differing_folder(first: str, second: str) -> int | None:
    """Return the depth of the only folder in which two positions differ, or None if they differ otherwise."""
    *first_folders, first_line = first.split("/")
    *second_folders, second_line = second.split("/")
    if first_line != second_line or len(first_folders) != len(second_folders):
        return None
    depths = [depth for depth, folder in enumerate(first_folders) if folder != second_folders[depth]]
    return depths[0] if len(depths) == 1 else None


def find_base(folder: Path, here: Path) -> Path:
    """Return the folder to which the paths of a patch or an annotation are relative.

    Within a repository that must be its top, or else ``git apply`` skips the files without an error.
    """
    for candidate in (folder, *folder.parents):
        if (candidate / ".git").exists():
            return candidate
    return here if folder.is_relative_to(here) else folder
