"""When a kept result no longer counts: the reference, the change itself, or a test that it was asked has changed since."""

from __future__ import annotations

import functools
import hashlib
import tempfile
from pathlib import Path

from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant, write_reference
from tests.mutation.scenarios import collect_sources


@functools.cache
def fingerprint(change: Mutant | Harmless) -> str:
    found = hashlib.sha256(repr(change).encode())
    found.update(_reference(change.line))
    found.update(collect_sources(change.scenarios).encode())
    return found.hexdigest()[:12]


def is_current(change: Mutant | Harmless, result: Result | None) -> bool:
    return result is not None and result.asked_of == fingerprint(change)


@functools.cache
def _reference(line: str) -> bytes:
    with tempfile.TemporaryDirectory() as place:
        folder = write_reference(line, Path(place) / "reference")
        files = [file for file in sorted(folder.rglob("*")) if file.is_file()]
        return b"".join(file.relative_to(folder).as_posix().encode() + file.read_bytes() for file in files)
