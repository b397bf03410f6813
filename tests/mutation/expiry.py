"""Detects expired results: those whose case, reference configuration or scenarios have changed since the run."""

from __future__ import annotations

import functools
import hashlib
import tempfile
from pathlib import Path

from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant, write_reference
from tests.mutation.scenarios import collect_sources, index_tests
from tests.mutation.shapes import Shape, build_files


@functools.cache
def fingerprint(change: Mutant | Harmless | Shape) -> str:
    """Return a hash of the case, its reference configuration and the source code of its scenarios."""
    if isinstance(change, Shape):
        text = repr(build_files(change)) + collect_sources(sorted(index_tests()))
        return hashlib.sha256(text.encode()).hexdigest()[:12]
    digest = hashlib.sha256(repr(change).encode())
    digest.update(_read_reference(change.line))
    digest.update(collect_sources(change.scenarios).encode())
    return digest.hexdigest()[:12]


def is_current(change: Mutant | Harmless | Shape, result: Result | None) -> bool:
    return result is not None and result.asked_of == fingerprint(change)


@functools.cache
def _read_reference(line: str) -> bytes:
    """Return the names and contents of the reference files of a release series."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = write_reference(line, Path(scratch) / "reference")
        files = [file for file in sorted(folder.rglob("*")) if file.is_file()]
        return b"".join(file.relative_to(folder).as_posix().encode() + file.read_bytes() for file in files)
