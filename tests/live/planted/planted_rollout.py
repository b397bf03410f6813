"""A pytest plugin that ends a proxy after its step of a rollout, with a file that it cannot start from."""

from __future__ import annotations

import pytest

from pytest_rmqha.backends.containers.docker.archives import FileToPut
from pytest_rmqha.rollout import applying


@pytest.fixture(autouse=True)
def _plant(monkeypatch):
    apply = applying._apply

    def apply_and_exit(stage, step, release):
        apply(stage, step, release)
        if release is stage.rollout.tested:
            stage.stack.engine.stop(step.member)
            stage.stack.engine.put(step.member, [FileToPut(file.target, b"invalid\n") for file in step.files])

    monkeypatch.setattr(applying, "_apply", apply_and_exit)
    # On a starved machine the unhealthy step would be undecided.
    monkeypatch.setattr("pytest_rmqha.execution.overload.CpuMonitor.describe_overload", lambda _monitor: "")
