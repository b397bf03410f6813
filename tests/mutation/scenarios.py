"""Finds the tests of a scenario id by parsing ``suites/`` without importing it."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path

SUITES = Path(__file__).resolve().parents[2] / "suites"


@cache
def index_tests(suites: Path = SUITES) -> Mapping[str, tuple[str, ...]]:
    """Return, for each scenario id, the names of the test functions that are declared with it."""
    tests: dict[str, tuple[str, ...]] = {}
    for file in sorted(suites.glob("*/test_*.py")):
        for function in ast.parse(file.read_text(encoding="utf-8")).body:
            if not isinstance(function, ast.FunctionDef):
                continue
            for scenario_id in _read_ids(function):
                tests[scenario_id] = (*tests.get(scenario_id, ()), function.name)
    return tests


def _read_ids(function: ast.FunctionDef) -> Iterable[str]:
    """Yield the scenario ids in the declaration of a function."""
    for marker in function.decorator_list:
        if isinstance(marker, ast.Call) and ast.unparse(marker.func) == "scenario":
            for argument in marker.args:
                if isinstance(argument, ast.Constant) and isinstance(argument.value, str):
                    yield argument.value


def build_selection(ids: Iterable[str], known: Mapping[str, tuple[str, ...]]) -> str:
    """Return a ``pytest -k`` expression for the scenarios' tests. Raise KeyError for an id that has no test."""
    names: list[str] = []
    for scenario_id in ids:
        names += known[scenario_id]
    return " or ".join(dict.fromkeys(names))
