"""The Compose project of an application."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

from pytest_rmqha.application.compose_file import read_application
from pytest_rmqha.application.containers import RunningContainers
from tests.support.compositions import ENGINE


def test_an_application_has_a_limit_on_processes(tmp_path: Path) -> None:
    file = tmp_path / "app.yaml"
    file.write_text(
        "services:\n  worker: {image: 'worker:1', labels: {rmqha.role: app}, environment: {URL: '${AMQP_URL}'}}\n"
    )
    containers: Any = Mock(_path=file, _file=read_application(file), _engine=ENGINE)

    (body,) = RunningContainers._render(containers)["services"].values()

    assert body["pids_limit"] == 4096
