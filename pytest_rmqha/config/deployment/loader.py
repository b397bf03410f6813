"""Loads a deployment with the importer that suits its folder."""

from __future__ import annotations

from pathlib import Path

from pytest_rmqha.config.deployment.compose_project import find_compose_files, import_compose
from pytest_rmqha.config.deployment.overrides import FILE_NAME, read_overrides
from pytest_rmqha.config.deployment.servers import import_servers
from pytest_rmqha.config.source.deployment import Deployment
from pytest_rmqha.errors import UserInputError


def load_deployment(folder: Path) -> Deployment:
    """Load the deployment in a folder, or that of one Compose file. Raise UserInputError if it cannot be tested."""
    path = folder.absolute()
    is_compose_file = path.is_file() and path.suffix in (".yaml", ".yml") and path.name != FILE_NAME
    if not is_compose_file and not path.is_dir():
        got = f"{folder}, which {'is another kind of file' if path.exists() else 'does not exist'}"
        raise UserInputError("deployment", got, "a folder or a Compose file", "name the folder that holds the files")
    folder = (path.parent if is_compose_file else path).resolve()
    overrides = read_overrides(folder)
    files = (folder / path.name,) if is_compose_file else find_compose_files(folder, overrides)
    return import_compose(folder, files, overrides) if files else import_servers(folder, overrides)
