"""Verifies the files of a run against the checksums that it ended with."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pytest_rmqha.runs.manifest import SUMS, file_sha256


@dataclass(frozen=True)
class Evidence:
    """``digest`` is the SHA-256 of ``SHA256SUMS``, empty if the run was killed. ``altered`` files are missing or changed."""

    folder: Path
    digest: str = ""
    files: int = 0
    altered: tuple[str, ...] = ()

    def has(self, name: str) -> bool:
        return (self.folder / name).exists()


def read_evidence(folder: Path) -> Evidence:
    try:
        listed = (folder / SUMS).read_bytes()
    except OSError:
        return Evidence(folder)
    rows = [line.partition("  ") for line in listed.decode(errors="replace").splitlines() if line]
    altered = tuple(name for expected, _, name in rows if _checksum(folder, name) != expected)
    return Evidence(folder, hashlib.sha256(listed).hexdigest(), len(rows), altered)


def _checksum(folder: Path, name: str) -> str:
    """Return "" for a file that is unreadable or outside the folder."""
    if not name or PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
        return ""
    try:
        return file_sha256(folder / name)
    except OSError:
        return ""
