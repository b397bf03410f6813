"""Packs and unpacks the tar archives in which the engine copies files into and out of containers."""

from __future__ import annotations

import io
import tarfile
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class FileToPut:
    """A file to copy into a container. ``path`` is absolute, and a final "/" makes it a directory."""

    path: str
    content: bytes
    mode: int = 0o644
    uid: int = 0
    gid: int = 0


def pack_files(files: Sequence[FileToPut]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for file in files:
            entry = tarfile.TarInfo(file.path.lstrip("/"))
            entry.size = len(file.content)
            entry.mode = file.mode
            entry.uid = file.uid
            entry.gid = file.gid
            entry.type = tarfile.DIRTYPE if file.path.endswith("/") else tarfile.REGTYPE
            entry.mtime = int(time.time())
            archive.addfile(entry, io.BytesIO(file.content))
    return buffer.getvalue()


def contains_file(chunks: Iterable[bytes]) -> bool:
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
        return any(not entry.isdir() for entry in archive)


def extract_file(chunks: Iterable[bytes]) -> bytes | None:
    """Return the content of the first file in the archive, or None if it has none."""
    with tarfile.open(fileobj=io.BytesIO(b"".join(chunks))) as archive:
        for entry in archive:
            if entry.isfile():
                file = archive.extractfile(entry)
                assert file is not None
                return file.read()
    return None
