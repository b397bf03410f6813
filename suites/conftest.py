"""The released short names of the plugin's fixtures, for scenarios that users have added here."""

from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha.testing import Budgets, Diagnoser, Line, Stage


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
def line(rmq_series: Line) -> Line:
    return rmq_series


@pytest.fixture
def note(rmq_note: Callable[..., None]) -> Callable[..., None]:
    return rmq_note
