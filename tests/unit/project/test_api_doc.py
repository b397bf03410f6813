"""The names and signatures in docs/api.md match the code, and belong to the frozen public surface."""

from __future__ import annotations

import inspect
import json
import pkgutil
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.session import hookspecs
from pytest_rmqha.waiting import Budget
from tests.unit.project.test_public_names import FIXTURES, SIGNATURES

PAGE = (Path(__file__).resolve().parents[3] / "docs" / "api.md").read_text(encoding="utf-8")


def find_entries() -> Iterator[str]:
    """Yield the code in the first column of each table. A member, such as ``.inject``, gets its heading as a prefix."""
    owner = ""
    for line in PAGE.splitlines():
        if line.startswith("### `"):
            owner = line.split("`")[1]
        elif line.startswith("| `"):
            for code in re.findall(r"`(.*?)`", line.split(" | ")[0]):
                yield owner + code if code.startswith(".") else code


def resolve(path: str) -> object:
    return pkgutil.resolve_name(f"pytest_rmqha.{path}")


def format_default(value: object) -> str:
    if isinstance(value, Budget):
        return f"seconds({value.stated:g})"
    return json.dumps(value) if isinstance(value, str) else getattr(value, "__name__", repr(value))


def format_parameters(function: object) -> str:
    parameters = [
        one.replace(annotation=one.empty, default=one.empty if one.default is one.empty else Code(one.default))
        for one in inspect.signature(function).parameters.values()
        if one.name != "self"
    ]
    return str(inspect.Signature(parameters))


class Code:
    """A default value that prints as the page writes it."""

    def __init__(self, value: object) -> None:
        self.value = value

    def __repr__(self) -> str:
        return format_default(self.value)


ENTRIES = list(find_entries())


@pytest.mark.parametrize("entry", [entry for entry in ENTRIES if not entry.startswith(("rmq_", "pytest_rmqha_"))])
def test_a_name_is_public_and_has_the_documented_signature(entry: str) -> None:
    path, bracket, rest = entry.partition("(")
    owner, _, name = path.rpartition(".")
    frozen = {words[0].replace(":", "."): words[1:] for words in map(str.split, SIGNATURES)}

    assert path in frozen or name in frozen.get(owner, ()), "add the name to public_signatures.txt"
    if bracket and rest.endswith("...)"):
        assert format_parameters(resolve(path)).startswith(bracket + rest.removesuffix("...)"))
    elif bracket:
        assert format_parameters(resolve(path)) == bracket + rest


def test_every_fixture_is_documented() -> None:
    assert {entry for entry in ENTRIES if entry.startswith("rmq_")} == set(FIXTURES.split())


def test_every_hook_is_documented_with_its_signature() -> None:
    hooks = {name + format_parameters(hook) for name, hook in vars(hookspecs).items() if name.startswith("pytest_")}

    assert {entry for entry in ENTRIES if entry.startswith("pytest_rmqha_")} == hooks


def test_an_alias_is_the_same_object_as_its_preferred_name() -> None:
    rows = re.findall(r"^\| `(.*?)` \| `(.*?)` \|$", PAGE.partition("## Aliases")[2], re.MULTILINE)

    assert rows and all(resolve(alias) is resolve(preferred) for alias, preferred in rows)
