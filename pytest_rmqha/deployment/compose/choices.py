"""Builds the error that asks the user to choose among several Compose projects, with a command for each."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from pytest_rmqha.base.masking.known import exempt_path
from pytest_rmqha.deployment.compose.outline import ProjectOutline
from pytest_rmqha.deployment.compose.peers import FILE_PER_SERVER_UNSUPPORTED
from pytest_rmqha.deployment.overrides import FILE_NAME
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.notes import format_list


def explain_choices(projects: Sequence[ProjectOutline], folder: Path) -> UserInputError:
    """Return the error that offers each project, except those that are one server of a cluster."""
    servers = _select_single_servers(projects)
    choices = [project for project in projects if project not in servers]
    choices.sort(key=_rank_choice)

    lines = _format_choices(choices, folder) if choices else []
    if servers:
        descriptions = "; ".join(project.describe(folder) for project in servers)
        advice = "combine them in a new Compose file with 'include', and name that file"
        lines.append(f"{FILE_PER_SERVER_UNSUPPORTED} ({descriptions}): {advice}")
    what = f"Compose projects with RabbitMQ in {folder}"
    return UserInputError(what, len(projects), "one", "\n".join(lines), overridable=bool(choices))


def _select_single_servers(projects: Sequence[ProjectOutline]) -> list[ProjectOutline]:
    """Return the projects whose only broker lacks a peer, or is the peer that another such broker lacks."""
    singles = [project for project in projects if len(project.brokers) == 1]
    absent_peers = [host for project in singles for host in project.absent_peers]
    return [project for project in singles if project.absent_peers or project.defines_any_broker(absent_peers)]


def _rank_choice(project: ProjectOutline) -> tuple[bool, int, int]:
    """Sort complete clusters first, and then larger projects before smaller ones."""
    return bool(project.absent_peers), -project.min_broker_count, -len(project.proxies)


def _format_choices(choices: Sequence[ProjectOutline], folder: Path) -> list[str]:
    """Return the lines that show each project with the command that tests it."""
    lines = ["choose one:"]
    for project in choices:
        command = format_command(project.files[-1])  # given an overlay, the command finds its base
        lines.append(f"  {project.describe(folder)}")
        lines.append(f"    {command}")
    lines.extend(_format_errors(choices, folder))

    names = ", ".join(os.path.relpath(file, folder) for file in choices[0].files)
    lines.append(f"To keep a choice, or to merge other files, list them in {FILE_NAME}, as in 'compose: [{names}]'")
    return lines


def format_command(path: Path) -> str:
    """Return the command that tests a folder or a Compose file."""
    shown_path = f"./{path.relative_to(Path.cwd())}" if Path.cwd() in path.parents else str(path)
    exempt_path(shown_path)
    return f"rmqha verify {shlex.quote(shown_path)}"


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
        yield f"Error in {error}"
