"""Copies a growing folder to another machine, as a sequence of changes that the receiver checks."""

from __future__ import annotations

import contextlib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import NamedTuple

CHUNK = 16 * 2**20
"""A manifest fits in one chunk, so a sender that dies cannot leave half of one."""
GIB = 2**30
MAX_BYTES = 4 * GIB
MAX_FILES = 100_000
JOURNAL_SUFFIX = ".partial.jsonl"

Change = tuple[str, int, bytes | None]
"""A relative path, an offset and the content there. No content means that the file was removed.

It is a plain tuple, because the channel between the machines carries only built-in types.
"""


class _FileStamp(NamedTuple):
    """What shows that a file has changed."""

    size: int
    modified_ns: int
    inode: int


class Sender:
    """Reports the changes to the plain files below a folder."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sent: dict[str, _FileStamp] = {}

    def list_changes(self) -> Iterator[Change]:
        """Yield what has changed since the last call."""
        paths = (path for path in self._folder.rglob("*") if path.is_file() and not path.is_symlink())
        files = {path.relative_to(self._folder).as_posix(): path for path in paths}

        for name in self._sent.keys() - files.keys():
            del self._sent[name]
            yield name, 0, None
        for name, path in files.items():
            with contextlib.suppress(FileNotFoundError):
                yield from self._read_if_changed(name, path)

    def _read_if_changed(self, name: str, path: Path) -> Iterator[Change]:
        with path.open("rb") as file:
            status = path.stat()
            stamp = _FileStamp(status.st_size, status.st_mtime_ns, status.st_ino)
            previous = self._sent.get(name)
            if stamp == previous:
                return

            # A journal only grows, so only its new end is sent.
            start = previous.size if previous and name.endswith(JOURNAL_SUFFIX) else 0
            end = max(stamp.size, 1)  # an empty file needs one chunk too
            file.seek(start)
            for offset in range(start, end, CHUNK):
                yield name, offset, file.read(CHUNK)
            self._sent[name] = stamp


class Receiver:
    """Writes plain files below ``folders``, which maps the first part of a path to a local folder.

    The ``spared`` files belong to another program, and stay as they are.
    """

    def __init__(self, folders: Mapping[str, Path], spared: Collection[Path] = ()) -> None:
        self._folders = folders
        self._spared = spared
        self._sizes: dict[str, int] = {}
        self._total = 0

    def apply(self, name: str, offset: int, content: bytes | None) -> None:
        """Apply one change. Raise ValueError if it leads out of the folders or past the limits."""
        path = self._locate(name)
        if path in self._spared:
            return
        if content is None:
            if name in self._sizes:  # the sender may remove only what it has sent
                path.unlink(missing_ok=True)
            return

        self._record_size(name, offset + len(content))
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("r+b" if offset else "wb") as file:
            file.seek(offset)
            file.write(content)

    def _locate(self, name: str) -> Path:
        folder, *parts = PurePosixPath(name).parts
        if folder not in self._folders or not parts or ".." in parts:
            raise ValueError(f"{name} is outside the run's folder")
        return self._folders[folder].joinpath(*parts)

    def _record_size(self, name: str, size: int) -> None:
        total = self._total - self._sizes.get(name, 0) + size
        has_too_many_files = name not in self._sizes and len(self._sizes) >= MAX_FILES
        if total > MAX_BYTES or has_too_many_files:
            raise ValueError(f"it exceeds {MAX_BYTES // GIB} GiB or {MAX_FILES} files")
        self._total = total
        self._sizes[name] = size
