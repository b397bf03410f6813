"""Short names for the scenarios: what the plugin calls ``rmq_x`` is ``x`` here."""

import functools
from collections.abc import Callable
from typing import Any

import pytest

from pytest_rmqha.session.notes import add_notes


@pytest.fixture
def observe(rmq_observe: Callable[..., Any]) -> Callable[..., Any]:
    return rmq_observe


@pytest.fixture
def stage(rmq_stage: Any) -> Any:
    return rmq_stage


@pytest.fixture
def line(rmq_stack: Any) -> Any:
    """What is true of the RabbitMQ line under test."""
    return rmq_stack.line


@pytest.fixture
def budget(rmq_budget: Any) -> Any:
    return rmq_budget


@pytest.fixture
def note(request: pytest.FixtureRequest) -> Callable[..., None]:
    """``note(Note(...), ...)`` puts assumptions and gaps of this test into the summary and the sign-off document."""
    return functools.partial(add_notes, request.node)
