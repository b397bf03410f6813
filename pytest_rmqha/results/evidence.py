"""What lies beside a manifest: the checksums that a run ended with, and whether its files are still those."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from pytest_rmqha.runs.manifest import SUMS


@dataclass(frozen=True)
class Evidence:
    """``digest``: SHA-256 of ``SHA256SUMS``, empty where a run was killed before it wrote one. ``altered``: files that are
    gone or no longer what they were when it ended."""

    folder: Path
    digest: str = ""
    files: int = 0
    altered: tuple[str, ...] = ()

    def has(self, name: str) -> bool:
        return (self.folder / name).exists()


def evidence_in(folder: Path) -> Evidence:
    """Reads every file that is listed."""
    try:
        listed = (folder / SUMS).read_bytes()
    except OSError:
        return Evidence(folder)
    rows = [line.partition("  ") for line in listed.decode(errors="replace").splitlines() if line]
    altered = tuple(name for was, _, name in rows if _sum(folder, name) != was)
    return Evidence(folder, hashlib.sha256(listed).hexdigest(), len(rows), altered)


def _sum(folder: Path, name: str) -> str:
    """Empty for what can't be read, and for what is none of the folder's."""
    if not name or PurePosixPath(name).is_absolute() or ".." in PurePosixPath(name).parts:
        return ""
    try:
        with (folder / name).open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except OSError:
        return ""
