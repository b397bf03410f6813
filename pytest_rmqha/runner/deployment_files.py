"""Lists what a runner needs to import a deployment exactly as this machine would."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.config.deployment.compose_project import SKIPPED_FOLDERS
from pytest_rmqha.config.deployment.loader import load_deployment
from pytest_rmqha.errors import UserInputError


@dataclass
class DeploymentFiles:
    """``links`` maps links to their targets. They stay links: in a copy of ``/etc``, a target is not on this machine."""

    files: list[Path] = field(default_factory=list)
    links: dict[Path, Path] = field(default_factory=dict)
    variables: set[str] = field(default_factory=set)

    def add(self, path: Path) -> None:
        """Add a deployment with its hidden files, and what it uses outside its folder. The runner reports its errors."""
        folders = {path if path.is_dir() else path.parent}
        with contextlib.suppress(UserInputError):
            deployment = load_deployment(path)
            services = deployment.services.values()
            folders |= {one.build.context for one in services if one.build}
            used = [*(file for one in services for file in one.files), *filter(None, [deployment.imported])]
            self.files += [file.origin for file in used if file.origin.is_absolute() and file.origin.is_file()]
            self.variables |= {name for one in services for name in one.settings.get("environment", ())} - {"PATH"}
        for one in (one for folder in folders for one in _walk(folder)):
            if one.is_symlink():
                self.links[one] = one.readlink()
            elif one.is_file() and os.access(one, os.R_OK):
                self.files.append(one)


def _walk(folder: Path) -> Iterator[Path]:
    for place, folders, names in os.walk(folder):
        kept = (name for name in folders if name[0] != "." and name not in (*SKIPPED_FOLDERS, "__pycache__"))
        folders[:] = [name for name in kept if not os.path.lexists(Path(place, name, "pyvenv.cfg"))]
        yield from (Path(place, name) for name in (*folders, *names))
