"""pytest finds the same root, ini file and conftest files in a runner as here: it is asked in both places."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from _pytest.config import get_config

from pytest_rmqha.runner import command_line
from pytest_rmqha.runner.transfer import plan_transfer
from tests.plugin.bad_input import machine

FOLDERS = ("top", "top/app", "top/app/tests", "top/other")
BARE, STATED = "[project]\nname = 'x'\n", "[pytest]\n"
CASES: dict[str, tuple[dict[str, str], str, str]] = {
    "a pyproject.toml without a table": ({"top/pyproject.toml": BARE}, "", "top app tests"),
    "a test's id below one": ({"top/pyproject.toml": BARE}, "tests/test_a.py::test_it", "top app tests"),
    "the nearest of two": ({"top/pyproject.toml": BARE, "top/app/pyproject.toml": BARE}, "", "app tests"),
    "an ini file above one": ({"top/pytest.ini": "", "top/app/pyproject.toml": BARE}, "", "top app tests"),
    "a hidden ini file": ({"top/.pytest.ini": STATED}, "", "top app tests"),
    "a setup.py": ({"top/setup.py": ""}, "", "top app tests"),
    "no ini file": ({}, "", "app tests"),
    "no ini file and tests elsewhere": ({}, "tests ../other", "top app tests other"),
    "an ini file beside one of the tests": ({"top/other/tox.ini": STATED}, "tests ../other", "app tests other"),
    "testpaths elsewhere": ({"top/app/pytest.ini": "[pytest]\ntestpaths = ../other\n"}, "", "other"),
    "--rootdir": ({}, "--rootdir=..", "top app tests"),
    "--rootdir below an ini file": ({"top/pyproject.toml": BARE}, "--rootdir .", "top app tests"),
    "--confcutdir": ({"top/pyproject.toml": BARE}, "--confcutdir=tests tests", "tests"),
    "--confcutdir above": ({}, "--confcutdir .. tests", "top app tests"),
    "--confcutdir in addopts": (
        {"top/app/pytest.ini": "[pytest]\naddopts = --confcutdir=..\n"},
        "tests",
        "top app tests",
    ),
    "-c": ({"top/cfg/own.ini": STATED}, "-c ../cfg/own.ini tests", "app tests"),
    "-c in one word, without a table": ({"top/cfg/own.ini": ""}, "-vc../cfg/own.ini tests", "app tests"),
    "-c for no ini file": ({"top/pyproject.toml": BARE}, "-c /dev/null tests", "top app tests"),
    "an option's value that is a folder": ({"top/other/pytest.ini": ""}, "-k ../other", "app tests"),
}


def asked(start: Path, arguments: list[str]) -> list[str]:
    """What pytest says of its root and its ini file, and the conftest files that it loads."""
    words = ["--collect-only", "-s", "-pno:cacheprovider", *arguments]
    done = machine.run("bare", words, start, {"PATH": os.environ["PATH"], "PYTHONDONTWRITEBYTECODE": "1"})
    lines = [line for line in done.out.splitlines() if line.startswith(("rootdir: ", "configfile: ", "loaded "))]
    assert done.code in (0, 5) and lines, done
    return lines


@pytest.mark.parametrize(("files", "arguments", "loaded"), CASES.values(), ids=CASES)
def test_a_runner_has_what_pytest_finds_here(
    tmp_path: Path, files: dict[str, str], arguments: str, loaded: str
) -> None:
    tree = {f"{folder}/beside_{Path(folder).name}.py": "" for folder in FOLDERS}
    for folder in FOLDERS:
        name = Path(folder).name
        tree[f"{folder}/conftest.py"] = f"import beside_{name}\nprint('\\nloaded {name}')\n"
    tree |= {
        "top/app/tests/test_a.py": "def test_it(): pass\n",
        "top/other/test_b.py": "def test_it(): pass\n",
        **files,
    }
    for place, text in tree.items():
        (tmp_path / place).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / place).write_text(text)
    start, words = tmp_path / "top/app", arguments.split()

    here = asked(start, words)
    assert {line.removeprefix("loaded ") for line in here if line.startswith("loaded ")} == set(loaded.split())

    kept = plan_transfer(words, {}, start).files
    for place in tree:
        if tmp_path / place not in kept:
            (tmp_path / place).unlink()
    assert asked(start, words) == here


def test_a_home_is_not_swallowed_for_what_pytest_loads_of_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / "work").mkdir()
    for name in ("pyproject.toml", "conftest.py", "letter.txt", "work/test_a.py", "work/helper.py"):
        (tmp_path / name).touch()

    for arguments in ([], ["test_a.py"], ["--rootdir=.."], ["--confcutdir", ".."]):
        files = plan_transfer(arguments, {}, tmp_path / "work").files
        found = {str(path.relative_to(tmp_path)) for path in files if tmp_path in path.parents}
        assert found == {"pyproject.toml", "conftest.py", "work/test_a.py", "work/helper.py"}, arguments


def test_every_option_of_pytests_own_that_has_a_value_is_known() -> None:
    parser: Any = get_config([])._parser
    theirs = (parser.optparser if hasattr(parser, "optparser") else parser._getparser())._actions  # 9 and 8
    valued = {name for action in theirs if action.nargs != 0 for name in action.option_strings}
    places = {name for names in command_line.PATH_OPTIONS.values() for name in names}

    assert valued - {*command_line.VALUE_OPTIONS.split(), *command_line.OPTIONAL_VALUE_OPTIONS, *places} == set()
