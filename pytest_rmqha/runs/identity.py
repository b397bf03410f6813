"""Identifies what a run tested (settings, images, programs, code and configuration), so that two runs can be compared.

The same image gets a different id on each machine that builds it, so images are compared by tag. The project's own tags end with
a digest of their sources. Any other tag can point to another image elsewhere or later, so there the ids are compared too.
An image that each run builds from a deployment's Dockerfile is identified by its base and the digest of the configuration.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import sysconfig
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path, PurePosixPath

import pytest_rmqha
from pytest_rmqha.config.deployment.application import read_application
from pytest_rmqha.config.loading.configuration import Configuration
from pytest_rmqha.config.source import shipped
from pytest_rmqha.config.source.deployment import Deployment, Service
from pytest_rmqha.results.model import Manifest, StackIdentity
from pytest_rmqha.runs.manifest import file_sha256, installed_version
from pytest_rmqha.runs.settings import Settings, list_image_specs
from pytest_rmqha.topology import Topology

DISTRIBUTION = "pytest-rmqha"
INSTALLED = frozenset({"site-packages", "dist-packages"})
SAME_SETTINGS = (
    *("topology", "version", "store", "image", "upgrade_to", "balancer_image", "client_image", "toxiproxy_image"),
    *("profile", "budget_scale", "seed", "campaign", "shrink", "disks", "campaign_disks", "servers"),
)
STACK_FIELDS = tuple(StackIdentity.model_fields)
PROGRAMS = ("rabbitmq", "erlang", "haproxy", "keepalived", "toxiproxy")
CONTENT_TAG = re.compile(r"rmqha/[a-z]+:\S+-[0-9a-f]{12}")
USER_BUILD = "rmqha/user-build:"
RECORDED = {True: "recorded", False: "not recorded"}

Row = tuple[str, object, object]
"""A description, the value in the first run, and the value in the other."""


def our_version() -> str:
    return installed_version(DISTRIBUTION)


def requested_images(settings: Settings, topology: Topology) -> dict[str, str]:
    """Return role -> image tag for these settings. It needs no Docker engine."""
    specs = () if settings.servers else list_image_specs(settings, topology)
    return {spec.role: spec.tag for spec in specs}


def inherited_stack(manifest: Manifest) -> StackIdentity:
    """Return the stack behind the verdicts of a run, for a run that resumes it and may never start a stack itself.

    If that run was itself resumed, the earlier stack counts: its own was either identical or refused.
    """
    fields = {key: getattr(manifest.settled_on, key, None) or getattr(manifest, key) for key in STACK_FIELDS}
    return StackIdentity(**{key: value for key, value in fields.items() if value})


def compare_runs(first: Manifest, other: Manifest) -> list[Row]:
    """Return everything that must be equal for two runs to be merged."""
    subject = " and the application" if first.setting("app") or other.setting("app") else ""
    return [
        compare_subjects(first, other),
        *((name, first.setting(name), other.setting(name)) for name in SAME_SETTINGS),
        (f"the digest of the configuration{subject}", first.config_digest or None, other.config_digest or None),
        ("the digest of the code", RECORDED[first.code_sha256 is not None], RECORDED[other.code_sha256 is not None]),
        (DISTRIBUTION, first.versions.get(DISTRIBUTION), other.versions.get(DISTRIBUTION)),
        *compare_stacks(first, other),
    ]


def compare_subjects(first: Manifest, other: Manifest) -> Row:
    a, b = (f"the servers of the cluster {one.cluster}" if one.cluster else "a copy" for one in (first, other))
    return "what was tested", a, b


def compare_stacks(first: StackIdentity, other: StackIdentity) -> list[Row]:
    """Return the images, program versions and resolved Compose files that both stacks recorded."""
    programs = [name for name in PROGRAMS if name in first.stack and name in other.stack]
    digests = first.made_of.keys() & other.made_of.keys()
    return [
        *_compare_images(first, other),
        *((name, first.stack[name], other.stack[name]) for name in programs),
        *(("the compose file with what it includes", first.made_of[key], other.made_of[key]) for key in digests),
    ]


def _compare_images(first: StackIdentity, other: StackIdentity) -> list[Row]:
    """Return the tags of the members, and the ids where a tag does not identify the content. Equal members share a row."""
    rows: list[Row] = []
    if first.images and other.images:
        rows.append(("the list of image tags", RECORDED[bool(first.image_tags)], RECORDED[bool(other.image_tags)]))
    members: dict[Row, list[str]] = {}
    built = {
        name
        for name in first.image_tags
        if all(str(stack.image_tags.get(name)).startswith(USER_BUILD) for stack in (first, other))
    }
    for service in sorted((first.image_tags.keys() & other.image_tags.keys()) - built):
        members.setdefault(("the image", first.image_tags[service], other.image_tags[service]), []).append(service)
    for service in sorted((first.images.keys() & other.images.keys()) - built):
        if not all(CONTENT_TAG.fullmatch(str(stack.image_tags.get(service, ""))) for stack in (first, other)):
            members.setdefault(("the image id", first.images[service], other.images[service]), []).append(service)
    return rows + [(f"{what} of {', '.join(names)}", a, b) for (what, a, b), names in members.items()]


def code_digest(modules: Iterable[object], root: Path) -> dict[str, str]:
    """Return the SHA-256 of each source file beside the imported ``modules``, by path from ``root``, and one for this package."""
    files = [file for folder in _source_folders(modules) for file in sorted(folder.glob("*.py"))]
    found = {PurePosixPath(os.path.relpath(file, root)).as_posix(): file_sha256(file) for file in files}
    return {**found, DISTRIBUTION: _package_digest()}


def changed_files(before: Mapping[str, str], now: Mapping[str, str]) -> list[str]:
    """Return the files that both runs have and that differ; a run of other paths has other files.

    A conftest.py that only one run has counts if both have its folder, because pytest loads it without an import.
    """
    folders = {PurePosixPath(name).parent for name in before} & {PurePosixPath(name).parent for name in now}
    one_sided = [
        name
        for name in before.keys() ^ now.keys()
        if PurePosixPath(name).name == "conftest.py" and PurePosixPath(name).parent in folders
    ]
    return sorted([*(name for name in before.keys() & now.keys() if before[name] != now[name]), *one_sided])


def _source_folders(modules: Iterable[object]) -> list[Path]:
    """Return the folders of the user's modules. Paths are filtered as strings first, because there are about a thousand."""
    names = [getattr(module, "__dict__", {}).get("__file__") for module in tuple(modules)]
    excluded = tuple(f"{path}{os.sep}" for path in (_package(), *map(sysconfig.get_path, ("stdlib", "platstdlib"))))
    files = [Path(n) for n in names if isinstance(n, str) and n.endswith(".py") and not n.startswith(excluded)]
    return sorted({file.parent for file in files if not INSTALLED & set(file.parts) and file.is_file()})


def _package() -> Path:
    return Path(pytest_rmqha.__file__).parent


def _package_digest() -> str:
    """Return one SHA-256 over the source files of this package, including the installed suites."""
    package = _package()
    digest = hashlib.sha256()
    for file in sorted(package.rglob("*.py")):
        digest.update(f"{file.relative_to(package).as_posix()} {file_sha256(file)}\n".encode())
    return digest.hexdigest()


def _summarise(deployment: Deployment) -> str:
    """Return all that defines a deployment besides its members' files. Paths differ between checkouts, and are left out."""
    topology, imported = deployment.topology, deployment.imported
    summary = [
        repr(replace(topology, name="")),
        *_summarise_services(deployment.services),
        imported and imported.sha256,
    ]
    return json.dumps(summary, sort_keys=True, default=str)


def _summarise_services(services: Mapping[str, Service]) -> tuple[object, object]:
    return (
        [(name, one.image, one.settings, one.volumes, one.hidden, one.restart) for name, one in services.items()],
        [(b.dockerfile, b.arguments, b.target) for one in services.values() if (b := one.build)],
    )


def _summarise_application(file: Path, reports: Path) -> str:
    """Return an application's services, labels and mounted files. A mounted project may contain the reports."""
    application = read_application(file)
    mounted = [
        (name, one.target, one.sha256)
        for name, service in application.services.items()
        for one in service.files
        if not one.origin.is_relative_to(reports)
    ]
    patterns = sorted((*key, pattern.pattern) for key, pattern in application.patterns.items())
    labels = (application.judged, application.vhost, patterns)
    return json.dumps([*_summarise_services(application.services), mounted, labels], sort_keys=True, default=str)


def config_digest(settings: Settings, files: Configuration) -> str:
    """Return one SHA-256 over the Compose file, the members' files, the variants, the agreement, the schedule and the application."""
    source = _summarise(files.deployment).encode() if files.deployment else settings.topology_file.read_bytes()
    digest = hashlib.sha256(source)
    for member, its_files in files.members.items():
        for file in its_files:
            digest.update(f"{member} {file.target} {file.mode} {file.sha256}\n".encode())
    paths = [folder / "topology.json" for folder in files.folders]
    paths += [path for name in shipped.variants() for path in sorted(shipped.variant_folder(name).rglob("*"))]
    paths += [path for path in (settings.agreement, settings.replay) if path]
    if settings.app:
        digest.update(_summarise_application(settings.app, settings.reports).encode())
    for path in paths:
        if path.is_file():
            digest.update(path.name.encode() + path.read_bytes())
    return digest.hexdigest()
