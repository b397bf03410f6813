"""Which files the code digest covers, and when two runs count as having the same code."""

from __future__ import annotations

import json
import time
from pathlib import Path
from types import ModuleType

import pytest

from pytest_rmqha import plugin
from pytest_rmqha.results.runs import digests
from pytest_rmqha.results.runs.digests import compute_code_digests
from pytest_rmqha.results.runs.identity import list_changed_code, list_changed_files


def loaded(file: Path, text: str = "") -> ModuleType:
    """Return a module that appears to be imported from the file."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    module = ModuleType(file.stem)
    module.__file__ = str(file)
    return module


def test_digest_covers_all_files_in_the_folder_of_an_imported_module(tmp_path: Path) -> None:
    modules = [loaded(tmp_path / "suites" / "test_a.py"), loaded(tmp_path / "suites" / "plays" / "kill.py")]
    (tmp_path / "suites" / "plays" / "lazy.py").write_text("")
    (tmp_path / "other").mkdir()
    (tmp_path / "other" / "script.py").write_text("")

    assert sorted(compute_code_digests(modules, tmp_path)) == [
        "pytest-rmqha",
        "suites/plays/kill.py",
        "suites/plays/lazy.py",
        "suites/test_a.py",
    ]


def test_files_outside_the_root_are_named_by_their_relative_path(tmp_path: Path) -> None:
    digest = compute_code_digests([loaded(tmp_path / "tests" / "test_a.py")], tmp_path / "ini")
    assert "../tests/test_a.py" in digest


def test_installed_standard_and_deleted_modules_are_ignored(tmp_path: Path) -> None:
    deleted = loaded(tmp_path / "gone.py")
    (tmp_path / "gone.py").unlink()
    built_in = ModuleType("sys")
    modules = [json, pytest, plugin, deleted, built_in, object(), loaded(tmp_path / "site-packages" / "x" / "x.py")]

    assert list(compute_code_digests(modules, tmp_path)) == ["pytest-rmqha"]


def test_edits_to_an_experiment_or_the_plugin_are_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    modules = [loaded(tmp_path / "suites" / "test_a.py"), loaded(tmp_path / "suites" / "plays" / "kill.py")]
    package = tmp_path / "package"
    loaded(package / "faults" / "node.py")
    monkeypatch.setattr(digests, "_get_package_folder", lambda: package)
    stored = compute_code_digests(modules, tmp_path)
    assert list_changed_files(stored, compute_code_digests(modules, tmp_path)) == []

    (tmp_path / "suites" / "plays" / "kill.py").write_text("pass\n")
    (package / "faults" / "node.py").write_text("pass\n")

    assert list_changed_files(stored, compute_code_digests(modules, tmp_path)) == [
        "pytest-rmqha",
        "suites/plays/kill.py",
    ]


def test_digest_is_computed_quickly(tmp_path: Path) -> None:
    began = time.process_time()
    compute_code_digests([], tmp_path)
    assert time.process_time() - began < 1, "some 10 ms on a machine that does nothing else"


@pytest.mark.parametrize(
    ("stored", "current", "names"),
    [
        ({"a/t.py": "1"}, {"a/t.py": "1", "b/t.py": "2"}, []),
        ({"a/t.py": "1"}, {"a/t.py": "1", "a/new.py": "2"}, []),
        ({"a/t.py": "1"}, {"a/t.py": "1", "a/conftest.py": "2"}, ["a/conftest.py"]),
        ({"a/t.py": "1", "a/conftest.py": "2"}, {"a/t.py": "1"}, ["a/conftest.py"]),
        ({"a/t.py": "1"}, {"a/t.py": "1", "b/conftest.py": "2"}, []),
    ],
    ids=["more-paths", "a-file-more", "a-conftest-more", "a-conftest-less", "more-paths-with-a-conftest"],
)
def test_only_shared_files_and_conftests_are_compared(
    stored: dict[str, str], current: dict[str, str], names: list[str]
) -> None:
    assert list_changed_files(stored, current) == names


def test_only_this_machine_notices_another_password_in_the_code(tmp_path: Path) -> None:
    file = tmp_path / "conftest.py"
    modules = [loaded(file)]
    stored = []
    keyed = []
    for password in ("first-horse", "second-horse"):
        file.write_text(f'LOGIN = PlainCredentials("shop", "{password}")  # or {password}\n')
        stored.append(compute_code_digests(modules, tmp_path))
        keyed.append({"key": digests.compute_keyed_code_digests(modules, tmp_path)})

    assert stored[0] == stored[1]
    assert list_changed_code(*keyed) == ["conftest.py"]
