"""Resets the state of the process between tests: the known secrets, the tunnel and the sealed addresses."""

from __future__ import annotations

import pytest

from pytest_rmqha.base import dialling
from pytest_rmqha.base.masking import known, public
from pytest_rmqha.base.masking.values import Values


@pytest.fixture(autouse=True)
def isolated_process(monkeypatch: pytest.MonkeyPatch) -> None:
    """This is one fixture, because each further one would cost the whole suite several seconds."""
    _forget_secrets(monkeypatch)
    monkeypatch.setattr(dialling, "_routing", dialling._Routing())
    _hide_real_stacks(monkeypatch)


def _forget_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(known, "_known", Values(()))
    monkeypatch.setattr(known, "_opaque", Values(()))
    monkeypatch.setattr(known, "_phrases", {})
    monkeypatch.setattr(known, "_exempt", set())
    monkeypatch.setattr(public, "_names", frozenset())


def _hide_real_stacks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Hide this machine's engine, and the servers that ``rmqha clean`` would find."""
    monkeypatch.setenv("DOCKER_HOST", "unix:///nonexistent/docker.sock")
    monkeypatch.setenv("XDG_STATE_HOME", "/dev/null/state")  # not even root can create it


@pytest.fixture
def engine_grants_open_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "pytest_rmqha.backends.containers.members.member_setup.granted_limits", lambda *_: {"balancer": 524_288}
    )
