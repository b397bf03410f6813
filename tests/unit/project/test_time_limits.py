"""A number of seconds works wherever the public API takes a ``Budget``."""

import inspect
import re

import pytest

from pytest_rmqha import checkers, testing
from pytest_rmqha.errors import BudgetSpent, UserInputError
from tests.support.doubles.fakes import FakeClock, World
from tests.support.features import needs_feature

ONLY_BUDGET = re.compile(r"Budget( \| None)?")  # "Budget | None", but not "Budget | float"
SPECIAL_METHODS = ("Fault.__init__", "Budgets.__call__")


def list_functions():
    for module in (testing, checkers):
        for name in module.__all__:
            value = getattr(module, name)
            if inspect.isclass(value):
                for member, function in inspect.getmembers(value, inspect.isfunction):
                    if not member.startswith("_") or f"{name}.{member}" in SPECIAL_METHODS:
                        yield f"{name}.{member}", function
            elif inspect.isfunction(value):
                yield name, value


@needs_feature("application")  # it is among the public names
def test_no_public_parameter_takes_only_a_budget():
    strict = set()
    for name, function in list_functions():
        parameters = inspect.signature(function).parameters.values()
        if any(ONLY_BUDGET.fullmatch(str(parameter.annotation)) for parameter in parameters):
            strict.add(name)

    assert strict == set()


def test_wait_takes_a_number(monkeypatch):
    FakeClock().hold(monkeypatch, "stack.cluster")

    with pytest.raises(BudgetSpent, match="timed out after 15 s"):
        World().cluster.await_synced("absent", copies=3, within=15)


def test_checker_has_the_same_name_with_a_number():
    with_number = testing.publishing_stalls_for_at_most(15)

    assert with_number.__name__ == testing.publishing_stalls_for_at_most(testing.seconds(15)).__name__


def test_text_is_refused():
    with pytest.raises(UserInputError, match="a finite number of seconds"):
        testing.await_match(bool, bool, what="anything", within="15")
