"""Finds the Compose files that must be merged with a given one to describe a whole stack.

Two arrangements are recognised: an *overlay* that amends a *base* (``stack.prod.yml`` and ``stack.yml``), and one file
for each server (``node1.yml`` and ``node2.yml``). The names suggest the files, and their content decides.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.syntax import load_file
from pytest_rmqha.importers.common.listing import is_file
from pytest_rmqha.importers.compose.candidate import (
    Candidate,
    split_image,
)
from pytest_rmqha.importers.compose.selection.files import STANDARD_NAMES
from pytest_rmqha.importers.compose.selection.outline import ProjectOutline, read_outline
from pytest_rmqha.importers.overrides import Overrides

_LAST_NAME_PART = re.compile(r"[._-][^._-]+$")
"""Matches ``.prod`` in ``stack.prod``. An overlay is usually named after its base, with such an addition."""
_NUMBER = re.compile(r"\d+")
"""Matches ``2`` in ``node2.yml``, the only part in which the names of several servers' files differ."""


def add_related_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the file with those that it needs: its base if it is an overlay, or the files of the other servers."""
    if server_files := _list_server_files(file, overrides):
        return server_files
    if file.name in STANDARD_NAMES:
        return (file,)
    for base in _list_possible_bases(file):
        with contextlib.suppress(UserInputError):  # an unreadable file is reported when it is imported
            if file.stem == f"{base.stem}.override" or _is_overlay(file, base, overrides):
                return (base, file)
    return (file,)


def _list_server_files(file: Path, overrides: Overrides) -> tuple[Path, ...]:
    """Return the files whose names differ only in a number, if each holds another broker or none."""
    name_parts = _NUMBER.split(file.name)
    files = sorted(path for path in file.parent.glob("*.y*ml") if _NUMBER.split(path.name) == name_parts)
    if len(files) <= 1:
        return ()
    projects = [read_outline((path,), overrides) for path in files]
    if any(len(project.brokers) > 1 for project in projects):
        return ()

    brokers = [broker for project in projects for broker in project.brokers]
    return tuple(files) if _form_one_cluster(brokers) else ()


def _form_one_cluster(brokers: Sequence[Candidate]) -> bool:
    """Return whether the brokers are partners, unlike the alternatives in ``rabbit3.yml`` and ``rabbit4.yml``."""
    names = {broker.name for broker in brokers}
    tags = {split_image(broker.image).tag for broker in brokers}
    have_distinct_names = len(names) == len(brokers)
    have_same_version = len(tags) == 1
    return len(brokers) > 1 and have_distinct_names and have_same_version


def _list_possible_bases(file: Path) -> list[Path]:
    """Return the files that ``stack.prod.yml`` may amend: ``stack.yml``, ``stack.base.yml``, ``compose.yaml``..."""
    stem = _LAST_NAME_PART.sub("", file.stem)
    names = []
    for addition in ("", ".base", "-base", ".common", "-common"):
        names += [f"{stem}{addition}.yml", f"{stem}{addition}.yaml"]
    names += STANDARD_NAMES
    paths = [file.with_name(name) for name in dict.fromkeys(names)]
    return [path for path in paths if path != file and is_file(path)]


def _is_overlay(file: Path, base: Path, overrides: Overrides) -> bool:
    """Return whether the file is incomplete without the base."""
    services = _load_services(file)
    base_services = _load_services(base)
    if services is None or base_services is None:
        return False
    if _need_base_services(services, base_services):
        return True

    project = read_outline((file,), overrides)
    base_project = read_outline((base,), overrides)
    if not project.brokers:  # it may add a proxy to the base's brokers
        return project.is_readable and bool(base_project.brokers)

    # Each of the two files may define a part of the cluster.
    only_adds_services = services.keys().isdisjoint(base_services)
    base_supplies_peer = base_project.defines_any_broker(project.absent_peers)
    file_supplies_peer = only_adds_services and project.defines_any_broker(base_project.absent_peers)
    if base_supplies_peer or file_supplies_peer:
        return _lacks_fewer_peers_if_merged(project, base_project, overrides)
    return False


def _need_base_services(services: Mapping[str, Any], base_services: Mapping[str, Any]) -> bool:
    """Return whether any of the services only amends one of the base, or depends on one that only the base has."""
    only_in_base = base_services.keys() - services.keys()
    for name, body in services.items():
        if not isinstance(body, dict):
            continue
        if name in base_services and _only_amends(body, base_services[name]):
            return True
        if _depends_on_any(body, only_in_base):
            return True
    return False


def _lacks_fewer_peers_if_merged(overlay: ProjectOutline, base: ProjectOutline, overrides: Overrides) -> bool:
    absent_before = max(len(overlay.absent_peers), len(base.absent_peers))
    merged = read_outline((base.main_file, overlay.main_file), overrides)
    return len(merged.absent_peers) < absent_before


def _load_services(file: Path) -> dict[str, Any] | None:
    config, _ = load_file(file)
    services = config.get("services")
    return services if isinstance(services, dict) else None


def _only_amends(body: Mapping[str, Any], base_body: object) -> bool:
    """Return whether a service's definition makes sense only on top of the base's definition of that service."""
    lacks_image = body.keys().isdisjoint({"image", "build", "extends"})
    if lacks_image:
        return True
    # A bare image could run by itself, but it would lose the host name by which its peers know it.
    only_swaps_image = body.keys() <= {"image", "restart", "deploy"}
    return only_swaps_image and _mentions_hostname(base_body)


def _mentions_hostname(body: object) -> bool:
    """Return whether the word occurs anywhere in a definition, which is not validated and may have any shape."""
    return "hostname" in str(body)


def _depends_on_any(body: Mapping[str, Any], services: Collection[str]) -> bool:
    dependencies = body.get("depends_on")
    if not isinstance(dependencies, list | dict):
        return False
    return any(str(dependency) in services for dependency in dependencies)
