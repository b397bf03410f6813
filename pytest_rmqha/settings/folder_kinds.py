"""Tells a configuration folder, which varies the reference stack, from a deployment, which stands by itself."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from pytest_rmqha.base.text.advice import end_sentence
from pytest_rmqha.base.text.escaping import join_lines
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.files.folder import check_folder, find_unused_files
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.selection.files import read_project
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.importers.loader import load_deployment
from pytest_rmqha.settings import parsers, paths
from pytest_rmqha.settings.options import DEFAULT_TOPOLOGY
from pytest_rmqha.settings.settings import Settings

CONFIG_HINT = "If these files are to replace those of the reference stack, name the folder with --rmq-config instead"


def is_configuration_folder(path: Path) -> bool:
    """Return whether ``--rmq-config`` would accept the path, with the default topology."""
    try:
        parsers.configuration(str(path), Path.cwd())
        project = read_project([shipped.topology_file(DEFAULT_TOPOLOGY)])
        check_folder(path.resolve(), from_compose(project, DEFAULT_TOPOLOGY))
    except (parsers.BadValue, UserInputError, OSError):
        return False
    return True


def is_evident_deployment(path: Path) -> bool:
    """Return whether the path is a deployment, and not merely a configuration folder with a misplaced file."""
    if not os.access(path, os.R_OK):
        return False
    if not path.is_dir():
        return path.suffix in (".yaml", ".yml")
    if paths.has_project_file(path):
        return True
    try:
        if parsers.select_misnamed(find_unused_files(path)):
            return False
        deployment = load_deployment(path)
    except (UserInputError, OSError):
        return False
    return bool(deployment.version) or len(deployment.topology.brokers) > 1


@contextlib.contextmanager
def mentioning_config_option(settings: Settings) -> Iterator[None]:
    """Add a hint to the refusal of a deployment that would be valid as a configuration folder."""
    try:
        yield
    except UserInputError as error:
        if settings.deployment and settings.servers is None and is_configuration_folder(settings.deployment):
            error.remedy = join_lines([end_sentence(error.remedy), CONFIG_HINT])
        raise
