"""Which tests of ``suites/`` answer an id, so that one mutant can be run with what bites it and nothing else."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path

SUITES = Path(__file__).resolve().parents[2] / "suites"


@cache
def index_tests(suites: Path = SUITES) -> Mapping[str, tuple[str, ...]]:
    """id -> names of the test functions whose own ``rmq_scenario`` mark names it, read from the files without importing."""
    found: dict[str, tuple[str, ...]] = {}
    for file in sorted(suites.glob("test_*.py")):
        for function in ast.parse(file.read_text(encoding="utf-8")).body:
            if not isinstance(function, ast.FunctionDef):
                continue
            for name in _ids(function):
                found[name] = (*found.get(name, ()), function.name)
    return found


def _ids(function: ast.FunctionDef) -> Iterable[str]:
    for mark in function.decorator_list:
        if isinstance(mark, ast.Call) and ast.unparse(mark.func).endswith("rmq_scenario"):
            yield from (a.value for a in mark.args if isinstance(a, ast.Constant) and isinstance(a.value, str))


def collect_sources(ids: Iterable[str], suites: Path = SUITES) -> str:
    """The text of the tests that answer the ids, and of all in ``suites/`` that they use: fixtures, plays, and what these use."""
    wanted = set(ids)
    modules = {
        ".".join(file.relative_to(suites).with_suffix("").parts): _module(file.read_text(encoding="utf-8"))
        for file in suites.rglob("*.py")
    }
    ahead = [(at, name) for at, its in modules.items() for name, one in its.items() if wanted & one.ids]
    found: dict[tuple[str, str], str] = {}
    while ahead:
        at, name = ahead.pop()
        if (at, name) in found or (one := modules.get(at, {}).get(name)) is None:
            continue
        found[at, name] = one.text
        ahead += [(module or at, used) for module, used in one.uses]
    return "\n".join(text for _, text in sorted(found.items()) if text)


@dataclass(frozen=True)
class _Definition:
    """``uses``: (module, name), without a module for its own. An imported name has no text."""

    text: str
    uses: tuple[tuple[str, str], ...]
    ids: frozenset[str] = frozenset()


@cache
def _module(text: str) -> Mapping[str, _Definition]:
    lines, found, imported = text.splitlines(), dict[str, _Definition](), dict[str, str]()
    for node in ast.parse(text).body:
        if isinstance(node, ast.Import):
            imported |= {alias.asname or alias.name: alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                imported[alias.asname or alias.name] = f"{node.module}.{alias.name}"
                found[alias.asname or alias.name] = _Definition("", ((node.module or "", alias.name),))
        else:
            begins = min(one.lineno for one in (node, *getattr(node, "decorator_list", ())))
            ids = frozenset(_ids(node) if isinstance(node, ast.FunctionDef) else ())
            its = _Definition("\n".join(lines[begins - 1 : node.end_lineno]), tuple(_uses(node, imported)), ids)
            found |= dict.fromkeys(_defined_by(node), its)
    return found


def _defined_by(node: ast.stmt) -> list[str]:
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        return [node.name]
    return [one.id for one in ast.walk(node) if isinstance(one, ast.Name) and isinstance(one.ctx, ast.Store)]


def _uses(node: ast.stmt, imported: Mapping[str, str]) -> Iterable[tuple[str, str]]:
    for one in ast.walk(node):
        if isinstance(one, ast.Name):
            yield "", one.id
        elif isinstance(one, ast.arg):  # it may be a fixture
            yield from (("", one.arg), ("conftest", one.arg))
        elif isinstance(one, ast.Attribute) and isinstance(one.value, ast.Name) and one.value.id in imported:
            yield imported[one.value.id], one.attr


def build_selection(ids: Iterable[str], known: Mapping[str, tuple[str, ...]]) -> str:
    """For ``pytest -k``: every test that answers one of the ids; KeyError for an id that no test answers."""
    names = dict.fromkeys(name for one in ids for name in known[one])
    return " or ".join(names)
