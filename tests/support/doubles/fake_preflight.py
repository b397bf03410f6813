"""A fixture that lets ``rmqha config check`` run without an engine."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from pytest_rmqha.cli.commands import config
from pytest_rmqha.model.findings.finding import Finding


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> list[Finding]:
    """Replace the engine, and provide the list of findings that the preflight will return."""
    findings: list[Finding] = []

    def compose(file: Path, _environment: object) -> Any:
        return yaml.safe_load(file.read_text())

    def preflight_stub(*_: object, **__: object) -> list[Finding]:
        return findings

    monkeypatch.setattr("pytest_rmqha.backends.containers.docker.compose.read_config", compose)
    monkeypatch.setattr(
        "pytest_rmqha.backends.containers.images.store.require_present",
        lambda specs: {spec.role: spec.tag for spec in specs},
    )
    monkeypatch.setattr(config, "preflight", preflight_stub)
    monkeypatch.setattr("pytest_rmqha.backends.containers.images.haproxy_image.check_in_images", preflight_stub)
    return findings
