"""The names and signatures in the API's page match the code."""

from __future__ import annotations

import inspect
import json
import pkgutil
import re

import pytest

from pytest_rmqha import testing
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.plugin import fixtures, hookspecs
from tests.support.doc_blocks import DOCS, can_import, list_api_entries
from tests.support.features import of_feature

PAGE = (DOCS / "api.md").read_text(encoding="utf-8")
ENTRIES = list_api_entries(DOCS / "api.md")


def to_full_name(path: str) -> str:
    return f"pytest_rmqha.{path}" if "." in path else f"{testing.__name__}.{path}"


def format_default(value: object) -> str:
    if isinstance(value, Budget):
        return f"seconds({value.stated:g})"
    return json.dumps(value) if isinstance(value, str) else getattr(value, "__name__", repr(value))


def format_parameters(function: object) -> str:
    parameters = []
    for parameter in inspect.signature(function).parameters.values():
        if parameter.name != "self":
            default = parameter.empty if parameter.default is parameter.empty else Code(parameter.default)
            parameters.append(parameter.replace(annotation=parameter.empty, default=default))
    return str(inspect.Signature(parameters))


class Code:
    """A default value that prints as the page writes it."""

    def __init__(self, value: object) -> None:
        self.value = value

    def __repr__(self) -> str:
        return format_default(self.value)


def list_importable_entries() -> list[object]:
    entries: list[object] = []
    for entry in ENTRIES:
        if entry.startswith(("Application", "stack.applications.")):
            entries.append(of_feature("application", entry))
        elif not entry.startswith(("rmq_", "pytest_rmqha_")):
            entries.append(entry)
    return entries


@pytest.mark.parametrize("entry", list_importable_entries())
def test_a_name_exists_and_has_the_documented_signature(entry: str) -> None:
    path, bracket, rest = entry.partition("(")
    name = to_full_name(path)

    assert can_import(name)
    if bracket and rest.endswith("...)"):
        assert format_parameters(pkgutil.resolve_name(name)).startswith(bracket + rest.removesuffix("...)"))
    elif bracket:
        assert format_parameters(pkgutil.resolve_name(name)) == bracket + rest


def test_a_helper_that_the_page_omits_has_a_docstring() -> None:
    documented = {entry.partition("(")[0] for entry in ENTRIES}
    helpers = {name: getattr(testing, name) for name in set(testing.__all__) - documented}

    assert [name for name, helper in helpers.items() if callable(helper) and not helper.__doc__] == []


def test_the_names_that_most_tests_need_are_documented() -> None:
    section = PAGE.partition("## What most tests need")[2].partition("\n## ")[0]
    names = set(re.findall(r"`(\w+)`", section.partition("|---|")[2]))
    documented = {entry.partition("(")[0] for entry in ENTRIES}

    assert names and names <= documented


def test_every_fixture_is_documented() -> None:
    public_fixtures = {name for name in vars(fixtures) if name.startswith("rmq_")}

    assert {entry for entry in ENTRIES if entry.startswith("rmq_")} == public_fixtures


def test_every_hook_is_documented_with_its_signature() -> None:
    hooks = {name + format_parameters(hook) for name, hook in vars(hookspecs).items() if name.startswith("pytest_")}

    assert {entry for entry in ENTRIES if entry.startswith("pytest_rmqha_")} == hooks
