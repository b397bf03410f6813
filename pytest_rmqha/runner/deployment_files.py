"""Lists what a runner needs to read a deployment or an application exactly as this machine would."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.config.deployment.application import read_application
from pytest_rmqha.config.deployment.listing import SKIPPED_FOLDERS, search_folder
from pytest_rmqha.config.deployment.loader import load_deployment
from pytest_rmqha.config.source.config_file import ConfigFile
from pytest_rmqha.config.source.deployment import Service
from pytest_rmqha.errors import UserInputError


@dataclass
class DeploymentFiles:
    """``links`` maps links to their targets. They stay links: in a copy of ``/etc``, a target is not on this machine."""

    files: list[Path] = field(default_factory=list)
    links: dict[Path, Path] = field(default_factory=dict)
    variables: set[str] = field(default_factory=set)

    def add(self, path: Path) -> None:
        """Add a deployment with its hidden files, and what it uses outside its folder. The runner reports its errors."""
        with contextlib.suppress(UserInputError):
            deployment = load_deployment(path)
            self._add_services(deployment.services.values())
            self._add_origins(filter(None, [deployment.imported]))
        folder = path if path.is_dir() else path.parent
        self.add_folder(folder)
        for place in {one.parent for one in search_folder(folder)[0] if one.suffix in (".yml", ".yaml")}:
            if any(part.startswith(".") for part in place.relative_to(folder).parts):
                self.add_folder(place)  # a hidden folder may hold the Compose project

    def add_application(self, file: Path) -> None:
        """Add what an application's services mount and build from. The runner reports its errors."""
        with contextlib.suppress(UserInputError):
            self._add_services(read_application(file).services.values())

    def add_folder(self, folder: Path) -> None:
        for one in _walk(folder):
            if one.is_symlink():
                self.links[one] = one.readlink()
            elif one.is_file() and os.access(one, os.R_OK):
                self.files.append(one)

    def _add_services(self, services: Collection[Service]) -> None:
        for context in {one.build.context for one in services if one.build}:
            self.add_folder(context)
        self._add_origins(file for one in services for file in one.files)
        self.variables |= {name for one in services for name in one.settings.get("environment", ())} - {"PATH"}

    def _add_origins(self, used: Iterable[ConfigFile]) -> None:
        self.files += [file.origin for file in used if file.origin.is_absolute() and file.origin.is_file()]


def _walk(folder: Path) -> Iterator[Path]:
    for place, folders, names in os.walk(folder):
        kept = (name for name in folders if name[0] != "." and name not in (*SKIPPED_FOLDERS, "__pycache__"))
        folders[:] = [name for name in kept if not os.path.lexists(Path(place, name, "pyvenv.cfg"))]
        yield from (Path(place, name) for name in (*folders, *names))
