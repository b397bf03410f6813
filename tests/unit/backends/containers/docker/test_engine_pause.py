"""Pausing a busy container is retried, and the fault is dated by the attempt that succeeded."""

from __future__ import annotations

from types import SimpleNamespace

import docker.errors
import pytest

from pytest_rmqha.backends.containers.docker.engine import PAUSE_ATTEMPTS, Engine
from pytest_rmqha.base.clock import now
from pytest_rmqha.errors import ToolFailed

BUSY = "Cannot pause container 1: OCI runtime pause failed: unable to freeze: unknown"


def engine(monkeypatch: pytest.MonkeyPatch, *answers: str) -> tuple[Engine, list[float]]:
    """Its container answers in that order; an empty answer is a success."""
    remaining, attempts = list(answers), []

    def pause() -> None:
        attempts.append(now())
        if message := remaining.pop(0):
            raise docker.errors.APIError(message)

    fake_engine = object.__new__(Engine)
    monkeypatch.setattr(fake_engine, "container", lambda _service: SimpleNamespace(pause=pause), raising=False)
    return fake_engine, attempts


@pytest.mark.parametrize("failures", range(PAUSE_ATTEMPTS))
def test_pause_of_a_busy_container_is_retried(monkeypatch: pytest.MonkeyPatch, failures: int) -> None:
    fake_engine, attempts = engine(monkeypatch, *[BUSY] * failures, "")

    at = fake_engine.pause("rmq1")

    assert len(attempts) == failures + 1
    assert (attempts[-2] if failures else 0) <= at <= attempts[-1]


def test_container_that_never_pauses_is_a_tool_failure(monkeypatch: pytest.MonkeyPatch) -> None:
    fake_engine, attempts = engine(monkeypatch, *[BUSY] * (PAUSE_ATTEMPTS + 1))

    with pytest.raises(ToolFailed, match=r"pause rmq1: .*unable to freeze"):
        fake_engine.pause("rmq1")
    assert len(attempts) == PAUSE_ATTEMPTS


def test_other_pause_errors_are_not_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    fake_engine, attempts = engine(monkeypatch, "Container 1 is not running", "")

    with pytest.raises(ToolFailed, match="is not running"):
        fake_engine.pause("rmq1")
    assert len(attempts) == 1
