"""The run's private copy of a Compose service."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import yaml

from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.importers.compose.members.service import copy_service
from pytest_rmqha.importers.compose.selection.files import read_project
from pytest_rmqha.importers.notes import Notes


def make_service_copy(
    folder: Path, body: dict[str, Any], files: dict[str, str] | None = None, **top: Any
) -> tuple[Service, str]:
    """Return the copy of a service, and the notes about it."""
    for name, text in {
        **(files or {}),
        "c.yml": yaml.dump({"services": {"app": {"image": "app", **body}}, **top}),
    }.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    project, notes = read_project([folder / "c.yml"]), Notes()
    service = copy_service("app", project["services"]["app"], project, notes)
    return service, "\n".join(difference.text for difference in notes.differences)
