"""The hooks through which a feature joins a session, beside pytest's own. They are not part of the public API."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

import pytest

from pytest_rmqha.backends.protocol import ManagedStack
from pytest_rmqha.plan.inputs import Inputs
from pytest_rmqha.results.verdict.assessment import Assessment


@pytest.hookspec(firstresult=True)
def pytest_rmqha_read_inputs(  # type: ignore[empty-body]
    config: pytest.Config, items: Sequence[pytest.Item], known_ids: Collection[str]
) -> Inputs:
    """Return what the session tests, or raise UserInputError.

    The core implements this. A feature wraps it, to check its own files and to add its part of the plan.
    """


@pytest.hookspec(firstresult=True)
def pytest_rmqha_start_change(item: pytest.Item, stack: ManagedStack) -> object | None:
    """Prepare the stack for a test that changes its files or its version, and return the control of that change.

    The test gets it as ``Stage.rollout``, and the stack is rebuilt afterwards. Return None for any other test.
    """


@pytest.hookspec
def pytest_rmqha_run_assessed(folder: Path, assessment: Assessment) -> None:
    """Complete the feature's own files in the run's folder. Called before the final manifest is written."""
