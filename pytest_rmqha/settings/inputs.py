"""Hands the options that name a stack to the importers. Later code reads the ``Deployment``, not these options."""

from __future__ import annotations

import functools
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import read_layers
from pytest_rmqha.deployment.deployment import Deployment
from pytest_rmqha.deployment.files.folder import check_folder
from pytest_rmqha.importers.common.cluster_state import align_khepri_flag
from pytest_rmqha.importers.compose.selection.files import read_project
from pytest_rmqha.importers.compose.topology_file import from_compose
from pytest_rmqha.importers.importer import Source
from pytest_rmqha.importers.loader import import_source, load_deployment
from pytest_rmqha.model.topology import Topology
from pytest_rmqha.settings.settings import Settings, configuration_folders

ComposeReader = Callable[[Path, Mapping[str, str]], Mapping[str, Any]]
"""Returns the project in a Compose file, given further variables."""

_load_once = functools.cache(load_deployment)  # later edits affect only the next run


def forget_deployments() -> None:
    """Have each deployment read again, after this process has changed its files."""
    _load_once.cache_clear()


def read_topology(settings: Settings, read_compose: ComposeReader | None = None) -> Topology:
    """Return the topology. ``read_compose`` takes the place of our own reader for a file that runs as it is written."""
    if settings.deployment is not None:
        return _load_once(settings.deployment, is_copy=settings.servers is None).topology
    file = settings.topology_file
    project = read_compose(file, {}) if read_compose else read_project([file])
    return from_compose(project, settings.topology_name)


def import_deployment(settings: Settings, topology: Topology) -> Deployment:
    """Return the deployment, as far as it does not depend on the release series."""
    if settings.deployment is not None:
        return _load_once(settings.deployment, is_copy=settings.servers is None)
    folder = settings.config or shipped.compose_folder()
    source = Source(folder=folder, file=settings.topology_file, topology=topology, is_reference=settings.is_reference)
    return import_source(source)


def import_for_series(settings: Settings, topology: Topology, *, checks_layout: bool) -> Deployment:
    """Return the whole deployment for the resolved series, which may be another than its files state."""
    if checks_layout and settings.config is not None:
        check_folder(settings.config, topology)
    deployment = import_deployment(settings, topology)
    if deployment.uses_reference_files:
        deployment = read_layers(deployment, configuration_folders(settings))
    return align_khepri_flag(deployment, settings.version)


def replace_own_files(settings: Settings, path: Path) -> Settings:
    """Return the settings for another revision of the user's files. A named file is looked up in a given folder."""
    if settings.deployment is None:
        return replace(settings, config=path)
    if settings.deployment.is_file() and path.is_dir():
        path /= settings.deployment.name
    return replace(settings, deployment=path)
