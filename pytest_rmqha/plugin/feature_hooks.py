"""The hooks through which a feature joins a session, beside pytest's own. They are not part of the public API."""

from __future__ import annotations

from collections.abc import Collection, Sequence

import pytest

from pytest_rmqha.plan.inputs import Inputs


@pytest.hookspec(firstresult=True)
def pytest_rmqha_read_inputs(  # type: ignore[empty-body]
    config: pytest.Config, items: Sequence[pytest.Item], known_ids: Collection[str]
) -> Inputs:
    """Return what the session tests, or raise UserInputError.

    The core implements this. A feature wraps it, to check its own files and to add its part of the plan.
    """
