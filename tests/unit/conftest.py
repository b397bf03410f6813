"""What one test taught the process as a secret would be masked in the messages that the next one reads."""

from __future__ import annotations

import pytest

from pytest_rmqha.masking import known
from pytest_rmqha.masking.values import Values


@pytest.fixture(autouse=True)
def no_secret_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(known, "_known", Values(()))


@pytest.fixture
def engine_grants_open_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pytest_rmqha.stack.member_setup.granted_limits", lambda *_: {"balancer": 524_288})
