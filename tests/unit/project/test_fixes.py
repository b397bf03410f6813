"""Every line that a diagnosis names comes with a fix."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.rules.catalogue import RULES
from pytest_rmqha.rules.engine.rule import DECLARED

ROOT = Path(__file__).parents[3]
READS_STORED_RUNS = ROOT / "pytest_rmqha" / "results" / "migrations" / "legacy.py"
POSITION_OF_FIX = {"Location": 4, "locate": 4, "locate_settings": 4}
WORTH_PARSING = re.compile(r"Location|locate|\bfix\b")


def is_empty(value: ast.expr | None) -> bool:
    return value is None or (isinstance(value, ast.Constant) and not value.value)


def find_fix(call: ast.Call, position: int) -> ast.expr | None:
    by_keyword = {keyword.arg: keyword.value for keyword in call.keywords}
    return call.args[position] if len(call.args) > position else by_keyword.get("fix")


def lacks_fix(call: ast.Call) -> bool:
    """Return whether the call makes a Location without a fix, or passes an empty fix to a function that makes one."""
    name = ast.unparse(call.func).rpartition(".")[2]
    if name == "Location":
        return is_empty(find_fix(call, POSITION_OF_FIX[name]))
    if "locate" not in name:
        return False
    fix = find_fix(call, POSITION_OF_FIX.get(name, len(call.args)))
    return fix is not None and is_empty(fix)


def has_optional_fix(function: ast.FunctionDef) -> bool:
    arguments = function.args
    defaults = dict(zip(reversed(arguments.args), reversed(arguments.defaults), strict=False))
    defaults.update(zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True))
    return any(argument.arg == "fix" and default is not None for argument, default in defaults.items())


def list_lines_without_fix(source: str) -> Iterator[int]:
    if not WORTH_PARSING.search(source):
        return
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Call) and lacks_fix(node):
            yield node.lineno
        if isinstance(node, ast.FunctionDef) and has_optional_fix(node):
            yield node.lineno


def test_no_location_is_made_without_a_fix() -> None:
    files = {*ROOT.glob("pytest_rmqha/**/*.py"), *ROOT.glob("suites/**/*.py")} - {READS_STORED_RUNS}
    places = []
    for file in sorted(files):
        places += [f"{file.relative_to(ROOT)}:{line}" for line in list_lines_without_fix(file.read_text("utf-8"))]

    assert places == []


@pytest.mark.parametrize(
    "source",
    [
        'Location("a.cfg", 1, "text", "why")',
        'location.Location("a.cfg", fix="")',
        'locate(file, 1, "text", "why", "")',
        'loss.locate(queue, ["name"], fix="")',
        'def locate_queue(queue, fix=""): ...',
    ],
)
def test_missing_fix_is_detected(source: str) -> None:
    assert list(list_lines_without_fix(source)) == [1]


def test_every_rule_has_a_fix() -> None:
    assert RULES
    assert [rule.id for rule in DECLARED if not rule.fix and not rule.part_of] == []
