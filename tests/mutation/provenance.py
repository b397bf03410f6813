"""Records what a result was measured on: the commit of the checkout, and the case's own files."""

from __future__ import annotations

import hashlib
import subprocess
import tempfile
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from tests.mutation.judging import Result
from tests.mutation.mutant import Harmless, Mutant
from tests.mutation.shapes import Shape

Case = Mutant | Harmless | Shape
CaseT = TypeVar("CaseT", bound=Case)
CHECKOUT = Path(__file__).resolve().parents[2]
EXCEPT_OWN_OUTPUT = (":!tests/mutation/*results.json", ":!tests/mutation/README.md", ":!tests/mutation/*agreements/*")

UNCOMMITTED_CHANGES = "with uncommitted changes"
"""The ``Result.commit_note`` of a run in a checkout that differed from its commit."""


def measure(case: CaseT, run: Callable[[CaseT], Result]) -> Result:
    """Run a case, and return its result with the commit and the files that the run began with."""
    commit = find_commit("HEAD")
    note = note_changes()
    digest = digest_files(case)
    return replace(run(case), commit=commit, commit_note=note, files_digest=digest)


def note_changes() -> str:
    """Return the note for a result of the checkout as it is now, which is empty if that equals its commit."""
    has_changes = bool(_run_git("status", "--porcelain", "--untracked-files=no", "--", *EXCEPT_OWN_OUTPUT).stdout)
    return UNCOMMITTED_CHANGES if has_changes else ""


def is_measured(case: Case, result: Result | None, since: str | None = None) -> bool:
    """Return whether the result is complete, of the case's present files, and of the commit ``since`` or later."""
    if result is None or result.is_partial_pass or result.files_digest != digest_files(case):
        return False
    if since is None:
        return True
    if result.commit_note:  # the code that ran is not exactly that of the commit
        return False
    return _run_git("merge-base", "--is-ancestor", since, result.commit).returncode == 0


def digest_files(case: Case) -> str:
    """Return a digest of the configuration that the case gives to the gate."""
    digest = hashlib.sha256()
    with tempfile.TemporaryDirectory() as scratch:
        folder = case.write(Path(scratch) / "config")
        for file in sorted(path for path in folder.rglob("*") if path.is_file()):
            name = file.relative_to(folder).as_posix()
            is_executable = bool(file.stat().st_mode & 0o100)
            content = b"" if file.suffix == ".pem" else file.read_bytes()  # each run generates another key
            digest.update(repr((name, is_executable, content)).encode())
    return digest.hexdigest()[:12]


def find_commit(revision: str) -> str:
    """Return the id of a commit, or an empty string if Git does not know it."""
    return _run_git("rev-parse", "--verify", "--short=12", "--end-of-options", f"{revision}^{{commit}}").stdout.strip()


def _run_git(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["git", *arguments], cwd=CHECKOUT, capture_output=True, text=True)
