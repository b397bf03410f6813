"""Turns on the lease's safety checks, and makes each of the plugin's fixtures ``rmq_x`` available as ``x``."""

import functools
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import limits
import pytest

from pytest_rmqha.budgets import Budgets
from pytest_rmqha.catalogue import SHIPPED
from pytest_rmqha.expectations.line import Line
from pytest_rmqha.lease import Stage
from pytest_rmqha.session.mirroring import may_mirror
from pytest_rmqha.session.notes import add_notes

blamed = limits.blamed


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark every shipped scenario, so that none can forget a safety check. Users' own scenarios opt in."""
    ids = [name for mark in item.iter_markers("rmq_scenario") for name in mark.args]
    if any(scenario.id in ids for scenario in SHIPPED):
        item.add_marker(pytest.mark.rmq_safety_checks)


@pytest.fixture
def observe(rmq_observe: Callable[..., Any]) -> Callable[..., Any]:
    return rmq_observe


@pytest.fixture
def stage(rmq_stage: Stage) -> Stage:
    return rmq_stage


@pytest.fixture
def line(request: pytest.FixtureRequest, rmq_stack: Any) -> Line:
    """Provide the capabilities of the RabbitMQ release series under test, as ``stage.line`` does."""
    series: Line = rmq_stack.line
    return replace(series, may_mirror=may_mirror(request.config, rmq_stack))


@pytest.fixture
def budget(rmq_budget: Budgets) -> Budgets:
    return rmq_budget


@pytest.fixture
def note(request: pytest.FixtureRequest) -> Callable[..., None]:
    """Provide ``note(Note(...), ...)``, which adds assumptions and gaps to the summary and the sign-off document."""
    return functools.partial(add_notes, request.node)
