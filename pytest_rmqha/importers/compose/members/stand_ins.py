"""Lists the services of a Compose project, with stand-ins for what exists only on its authors' machines.

A checkout may lack a mounted file, but have an example of it such as ``haproxy.cfg.dist``. It may also name an image
that is built by hand, and have its Dockerfile.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.importers.common.listing import is_file
from pytest_rmqha.importers.compose.candidate import Candidate, list_candidates, list_inactive
from pytest_rmqha.importers.compose.context import ImportContext
from pytest_rmqha.importers.compose.images.own_image import find_local_dockerfile
from pytest_rmqha.importers.compose.selection.files import find_example


@dataclass(frozen=True)
class ProjectServices:
    """All services of a project, before their roles are known."""

    active: list[Candidate]
    """The services that Compose would start."""
    inactive: list[Candidate]
    """The services of inactive profiles."""
    stand_in_notes: Mapping[str, Sequence[str]]
    """By active service, a sentence about each replaced file. It is shown only if the service is part of the run."""


def read_services(context: ImportContext) -> ProjectServices:
    """Return the project's services. Only the active ones get stand-ins."""
    active = []
    stand_in_notes = {}
    for declared in list_candidates(context.project):
        service, sentences = _replace_missing_mounts(declared, context.absolute_folder)
        stand_in_notes[service.name] = sentences
        active.append(_add_local_build(context, service))
    return ProjectServices(active=active, inactive=list_inactive(context.project), stand_in_notes=stand_in_notes)


def _replace_missing_mounts(service: Candidate, folder: Path) -> tuple[Candidate, list[str]]:
    """Return the service with stand-ins for the mounted files that are missing, and a sentence about each."""
    if not service.missing_mounts:
        return service, []
    mounts = list(service.mounts)
    sentences = []
    for mount in service.missing_mounts:
        source = Path(mount["source"])
        if stand_in := _find_stand_in(source, folder):
            mounts[mounts.index(mount)] = {**mount, "source": str(stand_in)}
            name = os.path.relpath(stand_in, folder)
            sentences.append(f"{name} stands in for {source}, which is missing.")
    return service.replace_keys(volumes=mounts), sentences


def _find_stand_in(source: Path, folder: Path) -> Path | None:
    """Return the example of a missing file, or the project's own file for a path on the author's machine."""
    if example := find_example(source):
        return example
    if source.is_relative_to(folder):
        return None
    for start in range(1, len(source.parts)):  # for /srv/mq/a.conf: srv/mq/a.conf, mq/a.conf, a.conf
        path = folder.joinpath(*source.parts[start:])
        if is_file(path):
            return path
    return None


def _add_local_build(context: ImportContext, service: Candidate) -> Candidate:
    """Return the service with a ``build`` section, if its owners evidently build its image by hand."""
    dockerfile = find_local_dockerfile(service, context.project_files)
    if dockerfile is None:
        return service
    name = dockerfile.relative_to(context.absolute_folder)
    context.notes.assume(f"the image {service.image} is built from ./{name}.", service.name)
    return service.replace_keys(build={"context": str(dockerfile.parent)})
