"""Computes the digests of a run's code and configuration. Runs can be merged or resumed only if these agree.

The digests are stored, so a change to what is hashed makes earlier runs look different.
"""

from __future__ import annotations

import hashlib
import json
import os
import sysconfig
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest_rmqha
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.config.source.deployment import Deployment, Service
from pytest_rmqha.deployment.application import read_application
from pytest_rmqha.results.runs.identity import DISTRIBUTION
from pytest_rmqha.results.runs.manifest import file_sha256
from pytest_rmqha.settings.settings import Settings

INSTALLATION_FOLDERS = frozenset({"site-packages", "dist-packages"})


def compute_code_digests(modules: Iterable[object], root: Path) -> dict[str, str]:
    """Return the SHA-256 of each source file beside the imported ``modules``, and one for this package.

    The files are named by their path from ``root``.
    """
    digests = {}
    for folder in _list_source_folders(modules):
        for file in sorted(folder.glob("*.py")):
            name = PurePosixPath(os.path.relpath(file, root)).as_posix()
            digests[name] = file_sha256(file)
    digests[DISTRIBUTION] = _compute_package_digest()
    return digests


def _list_source_folders(modules: Iterable[object]) -> list[Path]:
    """Return the folders of the user's modules."""
    excluded_folders = (_get_package_folder(), sysconfig.get_path("stdlib"), sysconfig.get_path("platstdlib"))
    excluded_prefixes = tuple(f"{folder}{os.sep}" for folder in excluded_folders)

    folders = set()
    for module in tuple(modules):  # a copy, because an import would change sys.modules
        name = getattr(module, "__dict__", {}).get("__file__")  # plain attribute access could load a lazy module
        # Paths are filtered as strings first, because there are about a thousand.
        if not isinstance(name, str) or not name.endswith(".py") or name.startswith(excluded_prefixes):
            continue
        file = Path(name)
        if INSTALLATION_FOLDERS.isdisjoint(file.parts) and file.is_file():
            folders.add(file.parent)
    return sorted(folders)


def _get_package_folder() -> Path:
    return Path(pytest_rmqha.__file__).parent


def _compute_package_digest() -> str:
    """Return one SHA-256 over the source files of this package, including the installed suites."""
    package = _get_package_folder()
    digest = hashlib.sha256()
    for file in sorted(package.rglob("*.py")):
        digest.update(f"{file.relative_to(package).as_posix()} {file_sha256(file)}\n".encode())
    return digest.hexdigest()


def compute_config_digest(settings: Settings, files: Configuration) -> str:
    """Return one SHA-256 over all inputs of a run.

    These are the Compose file, the members' files, the application, the variants, the agreement and the schedule.
    """
    digest = hashlib.sha256()
    if compose_file := files.deployment.compose_file:
        digest.update(compose_file.read_bytes())
    else:
        digest.update(_summarise_deployment(files.deployment).encode())

    for member, member_files in files.members.items():
        for file in member_files:
            digest.update(f"{member} {file.target} {file.mode} {file.sha256}\n".encode())
    if settings.app:
        digest.update(_summarise_application(settings.app, settings.reports).encode())
    for path in _list_further_inputs(settings, files):
        digest.update(path.name.encode() + path.read_bytes())
    return digest.hexdigest()


def _list_further_inputs(settings: Settings, files: Configuration) -> list[Path]:
    paths = [folder / "topology.json" for folder in files.deployment.layers]
    for variant in shipped.variants():
        paths += sorted(shipped.variant_folder(variant).rglob("*"))
    paths += [path for path in (settings.agreement, settings.replay) if path]
    return [path for path in paths if path.is_file()]


def _summarise_deployment(deployment: Deployment) -> str:
    """Return all that defines a deployment besides its members' files.

    Paths differ between checkouts, and are left out.
    """
    summary = [
        replace(deployment.topology, name="").format_fields(),
        *_summarise_services(deployment.services),
        deployment.imported.sha256 if deployment.imported else None,
    ]
    return json.dumps(summary, sort_keys=True, default=str)


def _summarise_services(services: Mapping[str, Service]) -> tuple[object, object]:
    """Return the services and their builds as JSON data, which is only hashed."""
    definitions = []
    builds = []
    for name, service in services.items():
        definitions.append([name, service.image, service.settings, service.volumes, service.hidden, service.restart])
        if build := service.build:
            builds.append([build.dockerfile, build.arguments, build.target])
    return definitions, builds


def _summarise_application(compose_file: Path, reports: Path) -> str:
    """Return an application's services, labels and mounted files."""
    application = read_application(compose_file)
    mounted = []
    for name, service in application.services.items():
        for file in service.files:
            if not file.origin.is_relative_to(reports):  # a mounted project may contain the reports
                mounted.append([name, file.target, file.sha256])

    patterns = sorted((*key, pattern.pattern) for key, pattern in application.patterns.items())
    labels = [application.judged, application.vhost, patterns]
    return json.dumps([*_summarise_services(application.services), mounted, labels], sort_keys=True, default=str)
