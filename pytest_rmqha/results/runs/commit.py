"""Reads the git commit of a configuration folder, so that a verdict names a state that can be checked out again."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

TIMEOUT = 5.0


def read_commit(folder: Path) -> dict[str, object] | None:
    """Return the last commit that touched the folder and whether it has changed since, or None if it is untracked."""
    commit = _git(folder, "log", "-1", "--format=%H", "--", ".")
    if not commit:
        return None
    state = _git(folder, "status", "--porcelain", "--", ".")
    return {"commit": commit, "changed": state != ""}


def read_origin(folder: Path) -> str:
    """Return the URL that a checkout was cloned from, or an empty string."""
    if not (folder / ".git").exists():
        return ""
    return _git(folder, "config", "--get", "remote.origin.url") or ""


def _git(folder: Path, *arguments: str) -> str | None:
    """Return git's output, or None if it fails. ``GIT_DIR`` is dropped: in a git hook it names another repository."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    try:
        result = subprocess.run(
            ["git", "-C", str(folder), *arguments],
            env={**environment, "GIT_OPTIONAL_LOCKS": "0", "LC_ALL": "C"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TIMEOUT,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return result.stdout.strip() if result.returncode == 0 else None
