"""Builds the error that asks the user to choose among several Compose projects, with a command for each."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.base.text.advice import (
    Advice,
    Draft,
    NewFile,
    advise,
    verify_command,
)
from pytest_rmqha.base.text.escaping import concatenate, join_lines
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.importers.compose.selection.outline import ProjectOutline
from pytest_rmqha.model.findings.notes import format_list

COMBINED_FILE = "rmqha.cluster.yaml"


class SeparateServers(UserInputError):
    """The refusal of projects that are all single servers of one cluster. The caller may combine them instead."""

    projects: Sequence[ProjectOutline]


def explain_choices(projects: Sequence[ProjectOutline], folder: Path) -> UserInputError:
    """Return the error that offers each project, except those that are one server of a cluster."""
    servers = _select_single_servers(projects)
    choices = [project for project in projects if project not in servers]
    choices.sort(key=_rank_choice)

    # Given an overlay, the command finds its base.
    alternatives = [
        advise(verify_command(project.files[-1]), when=f"for {project.describe(folder)}") for project in choices
    ]
    if servers:
        alternatives.append(_advise_combining(servers, folder))

    notes = list(_format_errors(choices, folder))
    if not servers and all(project.is_readable and project.min_broker_count == 1 for project in choices):
        notes.append(
            "A single broker is never SAFE. If these projects are the servers of one cluster, write a Compose file "
            "with a service for each server, and name that file."
        )
    if choices:
        draft = Draft({"compose": [os.path.relpath(file, folder) for file in choices[0].files]})
        notes.append(f"To keep a choice, or to merge other files, list them: {draft}")
    what = f"Compose projects with RabbitMQ in {folder}"
    got = f"{len(projects)} projects"
    if choices:
        return UserInputError(what, got, "one project", alternatives, note=join_lines(notes), overridable=True)
    error = SeparateServers(what, got, "one project", alternatives)
    error.projects = servers
    return error


def _advise_combining(servers: Sequence[ProjectOutline], folder: Path) -> Advice:
    """Return how to make one project of those that each hold one server of a cluster."""
    lines = ["include:"]
    for project in servers:
        paths = [os.path.relpath(file, folder) for file in project.files]
        lines.append(f"  - path: {json.dumps(paths, ensure_ascii=False)}")
    descriptions = "; ".join(project.describe(folder) for project in servers)
    return advise(
        NewFile(COMBINED_FILE, "\n".join(lines) + "\n"),
        Draft({"compose": [COMBINED_FILE]}),
        when=f"to combine the files of single servers ({descriptions})",
    )


def _select_single_servers(projects: Sequence[ProjectOutline]) -> list[ProjectOutline]:
    """Return the projects whose only broker lacks a peer, or is the peer that another such broker lacks."""
    singles = [project for project in projects if len(project.brokers) == 1]
    absent_peers = [host for project in singles for host in project.absent_peers]
    return [project for project in singles if project.absent_peers or project.defines_any_broker(absent_peers)]


def _rank_choice(project: ProjectOutline) -> tuple[bool, int, int]:
    """Sort complete clusters first, and then larger projects before smaller ones."""
    return bool(project.absent_peers), -project.min_broker_count, -len(project.proxies)


def _format_errors(projects: Sequence[ProjectOutline], folder: Path) -> Iterator[str]:
    """Yield each reason for which projects cannot be read, once."""
    errors_by_reason: dict[tuple[str, str], dict[str, UserInputError]] = {}
    for project in projects:
        if project.error is not None:
            reason = (str(project.error.got), project.error.remedy)
            name = os.path.relpath(project.files[-1], folder)
            errors_by_reason.setdefault(reason, {})[name] = project.error

    for error_by_file in errors_by_reason.values():
        names = list(error_by_file)
        error = error_by_file[names[0]]
        if len(names) > 1:
            error = UserInputError(format_list(names), error.got, error.allowed, error.remedy)
        yield concatenate("Error in ", str(error))
