"""Short names for the plugin's fixtures: ``rmq_x`` is available to the scenarios as ``x``."""

import functools
from collections.abc import Callable
from typing import Any

import limits
import pytest

from pytest_rmqha.session.notes import add_notes

blamed = limits.blamed


@pytest.fixture
def observe(rmq_observe: Callable[..., Any]) -> Callable[..., Any]:
    return rmq_observe


@pytest.fixture
def stage(rmq_stage: Any) -> Any:
    return rmq_stage


@pytest.fixture
def line(rmq_stack: Any) -> Any:
    """Provide the capabilities of the RabbitMQ release series under test."""
    return rmq_stack.line


@pytest.fixture
def budget(rmq_budget: Any) -> Any:
    return rmq_budget


@pytest.fixture
def note(request: pytest.FixtureRequest) -> Callable[..., None]:
    """Provide ``note(Note(...), ...)``, which adds assumptions and gaps to the summary and the sign-off document."""
    return functools.partial(add_notes, request.node)
