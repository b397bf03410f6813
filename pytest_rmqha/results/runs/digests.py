"""Computes the digests of a run's code and configuration. Runs can be merged or resumed only if these agree.

The digests are stored, so a change to what is hashed makes earlier runs look different.
"""

from __future__ import annotations

import hashlib
import json
import os
import sysconfig
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest_rmqha
from pytest_rmqha import features
from pytest_rmqha.agreement.digest import compute_agreement_digest
from pytest_rmqha.base.masking.keyed_digest import compute_keyed_digest, identify_key
from pytest_rmqha.deployment import shipped
from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.deployment.files.masked_digests import compute_masked_digests, compute_source_digest, mask_settings
from pytest_rmqha.formats.config_file import ConfigFile, read_file
from pytest_rmqha.results.runs.identity import ALL_INPUTS, CODE, DISTRIBUTION, KeyedDigests
from pytest_rmqha.results.runs.manifest import file_sha256
from pytest_rmqha.results.runs.saved_config import IMPORTED
from pytest_rmqha.settings.settings import Settings

INSTALLATION_FOLDERS = frozenset({"site-packages", "dist-packages"})


def compute_code_digests(modules: Iterable[object], root: Path) -> dict[str, str]:
    """Return the SHA-256 of each masked source file beside the imported ``modules``, and one for this package."""
    digests = {name: compute_source_digest(file.read_bytes()) for name, file in _list_sources(modules, root).items()}
    digests[DISTRIBUTION] = _compute_package_digest()
    return digests


def compute_keyed_code_digests(modules: Iterable[object], root: Path) -> dict[str, str]:
    """Return the digests by which a later run on this machine notices a change of a string or a comment."""
    return {CODE + name: compute_keyed_digest(file_sha256(file)) for name, file in _list_sources(modules, root).items()}


def _list_sources(modules: Iterable[object], root: Path) -> dict[str, Path]:
    """Return the files by their path from ``root``."""
    sources = {}
    for folder in _list_source_folders(modules):
        for file in sorted(folder.glob("*.py")):
            sources[PurePosixPath(os.path.relpath(file, root)).as_posix()] = file
    return sources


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


def compute_config_digest(settings: Settings, files: Configuration, *, is_exact: bool = False) -> str:
    """Return one SHA-256 over all inputs of a run. If it ``is_exact``, it covers masked text, and must not be stored.

    The inputs are the Compose file, the members' files, the application, the variants, the agreement and the schedule.
    """
    hash_files = compute_digests if is_exact else compute_masked_digests
    deployment = files.deployment
    summary: dict[str, object] = {}
    if deployment.compose_file:
        summary["Compose file"] = list(hash_files([read_file(deployment.compose_file, "")]).values())
    else:
        summary["topology"] = replace(deployment.topology, name="").format_fields()  # paths differ between checkouts
        summary["services"] = _summarise_services(deployment.services)
        summary["imported"] = list(hash_files([deployment.imported] if deployment.imported else []).values())

    for member, member_files in files.members.items():
        modes = [[file.target, file.mode] for file in member_files]
        summary[f"files of {member}"] = [modes, list(hash_files(member_files).values())]
    if settings.app:
        summary["application"] = _summarise_application(settings.app, settings.reports, hash_files)
    layers = [folder / "topology.json" for folder in deployment.layers]
    summary["layers"] = [hash_files([read_file(path, "")]) for path in layers if path.is_file()]
    summary["further inputs"] = [[path.name, file_sha256(path)] for path in _list_further_inputs(settings)]
    if settings.agreement and settings.agreement.is_file():
        summary["agreement"] = compute_agreement_digest(settings.agreement.read_bytes())

    text = json.dumps(summary if is_exact else mask_settings(summary), sort_keys=True, default=str)
    return hashlib.sha256(text.encode()).hexdigest()


def compute_keyed_digests(files: Configuration, exact_digest: str = "") -> KeyedDigests:
    """Return the digests by which a later run on this machine notices a change of masked text."""
    members = {**files.members, IMPORTED: [files.imported] if files.imported else []}
    digests = {ALL_INPUTS: compute_keyed_digest(exact_digest)} if exact_digest else {}
    for member, member_files in members.items():
        for name, digest in compute_digests(member_files).items():
            digests[f"{member}/{name}"] = compute_keyed_digest(digest)
    return {identify_key(): digests}


def _list_further_inputs(settings: Settings) -> list[Path]:
    paths = []
    for variant in shipped.variants():
        paths += sorted(shipped.variant_folder(variant).rglob("*"))
    if settings.replay:
        paths.append(settings.replay)
    return [path for path in paths if path.is_file()]


def _summarise_services(services: Mapping[str, Service]) -> list[object]:
    """Return the services and their builds as JSON data, which is only hashed."""
    summary: list[object] = []
    for name, service in services.items():
        summary.append([name, service.image, service.settings, service.volumes, service.hidden, service.restart])
        if build := service.build:
            summary.append({"content": build.dockerfile, "args": build.arguments, "target": build.target})
    return summary


def _summarise_application(
    compose_file: Path, reports: Path, hash_files: Callable[[Iterable[ConfigFile]], dict[str, str]]
) -> list[object]:
    """Return an application's services, labels and mounted files."""
    application = features.load("read_application")(compose_file)
    mounted = []
    for name, service in application.services.items():
        for file in service.files:
            if not file.origin.is_relative_to(reports):  # a mounted project may contain the reports
                mounted.append([name, file.target, *hash_files([file]).values()])

    patterns = sorted((*key, pattern.pattern) for key, pattern in application.patterns.items())
    labels = [application.judged, application.vhost, patterns]
    return [_summarise_services(application.services), mounted, labels]
