"""The released short names of the plugin's fixtures, for scenarios that users have added here."""

from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha.catalogue import SHIPPED
from pytest_rmqha.testing import Budgets, Diagnoser, Series, Stage


def pytest_itemcollected(item: pytest.Item) -> None:
    """Turn on the safety checks for any test with a shipped id, including one that a user has added here."""
    ids = [name for mark in item.iter_markers("rmq_scenario") for name in mark.args]
    if any(scenario.id in ids for scenario in SHIPPED):
        item.add_marker(pytest.mark.rmq_safety_checks)


@pytest.fixture
def stage(rmq_stage: Stage) -> Stage:
    return rmq_stage


@pytest.fixture
def budget(rmq_budget: Budgets) -> Budgets:
    return rmq_budget


@pytest.fixture
def observe(rmq_observe: Callable[..., Any]) -> Callable[..., Any]:
    return rmq_observe


@pytest.fixture
def blamed(rmq_diagnose: Diagnoser) -> Diagnoser:
    return rmq_diagnose


@pytest.fixture
def line(rmq_series: Series) -> Series:
    return rmq_series


@pytest.fixture
def note(rmq_note: Callable[..., None]) -> Callable[..., None]:
    return rmq_note
