"""Copies a growing folder to another machine, as a sequence of changes that the receiver checks."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

CHUNK = 16 * 2**20
"""A manifest fits in one chunk, so a sender that dies cannot leave half of one."""
MAX_BYTES, MAX_FILES = 4 * 2**30, 100_000

Change = tuple[str, int, bytes | None]
"""A relative path, an offset and the content there. No content means that the file was removed."""


class Sender:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sent: dict[str, tuple[int, int, int]] = {}

    def list_changes(self) -> Iterator[Change]:
        """Yield what has changed since the last call. Of a journal (``*.partial.jsonl``), only the new end is sent."""
        paths = (path for path in self._folder.rglob("*") if path.is_file() and not path.is_symlink())
        files = {path.relative_to(self._folder).as_posix(): path for path in paths}
        for name in self._sent.keys() - files.keys():
            del self._sent[name]
            yield name, 0, None
        for name, path in files.items():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                status, before = path.stat(), self._sent.get(name)
                if before != (state := (status.st_size, status.st_mtime_ns, status.st_ino)):
                    start = file.seek(before[0] if before and name.endswith(".partial.jsonl") else 0)
                    for offset in range(start, max(status.st_size, 1), CHUNK):
                        yield name, offset, file.read(CHUNK)
                    self._sent[name] = state


class Receiver:
    """Writes plain files below ``folders``, which maps the first part of a path to a local folder."""

    def __init__(self, folders: Mapping[str, Path]) -> None:
        self._folders = folders
        self._sizes: dict[str, int] = {}
        self._total = 0

    def apply(self, name: str, offset: int, content: bytes | None) -> None:
        """Apply one change. Raise ValueError if it leads out of the folders or past the limits."""
        first, *rest = PurePosixPath(name).parts
        if first not in self._folders or not rest or ".." in rest:
            raise ValueError(f"{name} is outside the run's folder")
        path = self._folders[first].joinpath(*rest)
        if content is None:
            if name in self._sizes:
                path.unlink(missing_ok=True)
            return
        total = self._total - self._sizes.get(name, 0) + offset + len(content)
        if total > MAX_BYTES or (name not in self._sizes and len(self._sizes) >= MAX_FILES):
            raise ValueError(f"it exceeds {MAX_BYTES // 2**30} GiB or {MAX_FILES} files")
        self._total, self._sizes[name] = total, offset + len(content)
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("r+b" if offset else "wb") as file:
            file.seek(offset)
            file.write(content)
