"""Defines what all steps of importing a Compose project share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.importers.compose.members.amendment import Amendment
from pytest_rmqha.importers.compose.selection.files import FOLDER
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import Overrides


@dataclass(frozen=True)
class ImportContext:
    """The input of one import, and the collectors to which its steps report."""

    folder: Path
    """The project's folder as the caller named it."""
    compose_files: Sequence[Path]
    """The files in merge order."""
    project: Mapping[str, Any]
    """The merged Compose files."""
    project_files: Sequence[Path]
    """The files near the top of the folder, whether or not a service uses them."""
    overrides: Overrides
    """The content of rmqha.yaml."""
    notes: Notes
    problems: Problems
    amendments: list[Amendment] = field(default_factory=list)
    """The changes that solve some of the problems. The import begins again with them."""

    @property
    def absolute_folder(self) -> Path:
        return Path(self.project[FOLDER])
