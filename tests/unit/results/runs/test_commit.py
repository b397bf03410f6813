"""The commit of a configuration folder, from a repository of the test's own."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from pytest_rmqha.results.runs.commit import read_commit


def git(folder: Path, *words: str) -> str:
    identity = ("-c", "user.name=a", "-c", "user.email=a@example.org", "-c", "commit.gpgsign=false")
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    command = ["git", "-C", str(folder), *identity, *words]
    process = subprocess.run(command, env=environment, check=True, capture_output=True, text=True)
    return process.stdout.strip()


@pytest.fixture
def stack(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A committed folder in a repository. The environment names another repository, as in a git hook."""
    git(tmp_path, "init", "-q")
    folder = tmp_path / "my stack"
    folder.mkdir()
    (folder / "haproxy.cfg").write_text("a")
    git(tmp_path, "add", ".")
    git(tmp_path, "commit", "-qm", "first")
    monkeypatch.setenv("GIT_DIR", str(tmp_path / "elsewhere"))
    return folder


def test_commit_is_the_last_one_that_changed_the_folder(stack: Path) -> None:
    commit = read_commit(stack)
    first = git(stack, "rev-parse", "HEAD")
    (stack.parent / "other").write_text("b")
    git(stack.parent, "add", "other")
    git(stack.parent, "commit", "-qm", "second")

    assert commit == read_commit(stack) == {"commit": first, "changed": False}


@pytest.mark.parametrize("name", ["haproxy.cfg", "new.sh"])
def test_uncommitted_changes_are_reported(stack: Path, name: str) -> None:
    (stack / name).write_text("changed")
    commit = read_commit(stack)
    assert commit is not None and commit["changed"] is True


def test_untracked_folder_has_no_commit(stack: Path, tmp_path: Path) -> None:
    (tmp_path / "untracked").mkdir()
    assert read_commit(tmp_path / "untracked") is None
    assert read_commit(tmp_path / "not there") is None
    assert stack.is_dir()
