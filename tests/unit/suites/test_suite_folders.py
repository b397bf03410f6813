"""The layout of the suites: what the order, the chapters and a user's copy rely on."""

from __future__ import annotations

import ast
from collections import Counter

from pytest_rmqha.scenarios.catalogue import SUBJECTS
from tests.mutation.scenarios import SUITES


def test_every_test_file_is_in_the_folder_of_a_subject() -> None:
    folders = {file.parent.relative_to(SUITES).as_posix() for file in SUITES.rglob("test_*.py")}

    assert folders
    assert folders <= set(SUBJECTS)


def test_no_two_tests_have_one_name() -> None:
    """The durations of stored runs are found by this name alone."""
    names: Counter[str] = Counter()
    for file in SUITES.rglob("test_*.py"):
        functions = [node for node in ast.parse(file.read_bytes()).body if isinstance(node, ast.FunctionDef)]
        names.update(function.name for function in functions if function.name.startswith("test_"))

    assert len(names) > 100
    assert [name for name, count in names.items() if count > 1] == []
