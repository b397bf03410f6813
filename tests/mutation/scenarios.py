"""Finds the tests of a scenario id, and the code that they use, by parsing ``suites/`` without importing it."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

SUITES = Path(__file__).resolve().parents[2] / "suites"


@cache
def index_tests(suites: Path = SUITES) -> Mapping[str, tuple[str, ...]]:
    """Return, for each scenario id, the names of the test functions whose ``rmq_scenario`` marker has it."""
    tests: dict[str, tuple[str, ...]] = {}
    for file in sorted(suites.glob("test_*.py")):
        for function in ast.parse(file.read_text(encoding="utf-8")).body:
            if not isinstance(function, ast.FunctionDef):
                continue
            for scenario_id in _read_ids(function):
                tests[scenario_id] = (*tests.get(scenario_id, ()), function.name)
    return tests


def _read_ids(statement: ast.stmt) -> Iterable[str]:
    """Yield the scenario ids in the markers of a function, and nothing for any other statement."""
    if not isinstance(statement, ast.FunctionDef):
        return
    for marker in statement.decorator_list:
        if isinstance(marker, ast.Call) and ast.unparse(marker.func).endswith("rmq_scenario"):
            for argument in marker.args:
                if isinstance(argument, ast.Constant) and isinstance(argument.value, str):
                    yield argument.value


def collect_sources(ids: Iterable[str], suites: Path = SUITES) -> str:
    """Return the source code of the scenarios' tests, and of everything in ``suites/`` that they depend on."""
    wanted_ids = set(ids)
    definitions: dict[tuple[str, str], _Definition] = {}
    for file in suites.rglob("*.py"):
        module = ".".join(file.relative_to(suites).with_suffix("").parts)
        for name, definition in _parse_module(file.read_text(encoding="utf-8")).items():
            definitions[module, name] = definition

    pending = [key for key, definition in definitions.items() if wanted_ids & definition.ids]
    sources: dict[tuple[str, str], str] = {}
    while pending:
        module, name = pending.pop()
        if (module, name) in sources or (module, name) not in definitions:
            continue
        definition = definitions[module, name]
        sources[module, name] = definition.text
        for used_module, used_name in definition.uses:
            pending.append((used_module or module, used_name))
    return "\n".join(text for _, text in sorted(sources.items()) if text)


@dataclass(frozen=True)
class _Definition:
    """A top-level name of a module. An imported name has no ``text``.

    ``uses`` holds (module, name) pairs, in which an empty module means the same module.
    """

    text: str
    uses: tuple[tuple[str, str], ...]
    ids: frozenset[str] = frozenset()


@cache
def _parse_module(text: str) -> Mapping[str, _Definition]:
    """Return the top-level definitions and imported names of a module."""
    lines = text.splitlines()
    definitions: dict[str, _Definition] = {}
    imported: dict[str, str] = {}
    for statement in ast.parse(text).body:
        if isinstance(statement, ast.Import):
            for alias in statement.names:
                imported[alias.asname or alias.name] = alias.name
        elif isinstance(statement, ast.ImportFrom):
            for alias in statement.names:
                name = alias.asname or alias.name
                origin = (statement.module or "", alias.name)
                imported[name] = f"{statement.module}.{alias.name}"
                definitions[name] = _Definition(text="", uses=(origin,))
        else:
            decorators = getattr(statement, "decorator_list", ())
            first_line = decorators[0].lineno if decorators else statement.lineno
            definition = _Definition(
                text="\n".join(lines[first_line - 1 : statement.end_lineno]),
                uses=tuple(_find_uses(statement, imported)),
                ids=frozenset(_read_ids(statement)),
            )
            for name in _list_defined_names(statement):
                definitions[name] = definition
    return definitions


def _list_defined_names(node: ast.stmt) -> list[str]:
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return [node.name]
    return [child.id for child in ast.walk(node) if isinstance(child, ast.Name) and isinstance(child.ctx, ast.Store)]


def _find_uses(node: ast.stmt, imported: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    for child in ast.walk(node):
        if isinstance(child, ast.Name):
            yield "", child.id
        elif isinstance(child, ast.arg):  # it may be a fixture
            yield "", child.arg
            yield "conftest", child.arg
        elif isinstance(child, ast.Attribute) and isinstance(child.value, ast.Name) and child.value.id in imported:
            yield imported[child.value.id], child.attr


def build_selection(ids: Iterable[str], known: Mapping[str, tuple[str, ...]]) -> str:
    """Return a ``pytest -k`` expression for the scenarios' tests. Raise KeyError for an id that has no test."""
    names: list[str] = []
    for scenario_id in ids:
        names += known[scenario_id]
    return " or ".join(dict.fromkeys(names))
