"""Names the parts of a Compose project that would change the stack, but are not part of the run."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any

from pytest_rmqha.config.loading.origin import find_boot_definitions
from pytest_rmqha.config.source.config_file import MemberFiles
from pytest_rmqha.config.source.deployment import Service, UntestedPart
from pytest_rmqha.deployment.compose.candidate import Candidate, mentions
from pytest_rmqha.deployment.compose.container_settings import get_nested
from pytest_rmqha.deployment.compose.reading.files import FILES_READ, FOLDER, INACTIVE, INHERITED, UNSET
from pytest_rmqha.deployment.compose.roles import is_keepalived
from pytest_rmqha.deployment.manual_setup import find_setup_files, has_setup_command, is_export
from pytest_rmqha.deployment.notes import Notes
from pytest_rmqha.deployment.overrides import FILE_NAME, Overrides
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.model.topology import AMQP

_COMPOSE_FILE_NAME = re.compile(r".*compose.*\.ya?ml")
"""Matches ``docker-compose.prod.yml``, which the project's owners may pass to Compose with ``-f``."""


def note_omissions(
    project: Mapping[str, Any], paths: Sequence[Path], ignored: Sequence[Candidate], overrides: Overrides, notes: Notes
) -> None:
    """Note the variables, profiles, Compose files and ``ignored`` services that may matter in the deployment.

    ``paths`` are the files in the project's folder.
    """
    if unset := ", ".join(project[UNSET]):
        notes.assume(f"These variables are not set, and are empty: {unset}.")
    if inherited := ", ".join(project[INHERITED]):
        notes.assume(f"These variables have the values of this run's environment: {inherited}.")
    for name in project[INACTIVE]:
        notes.assume("not run, because COMPOSE_PROFILES does not name its profile.", name)

    if not overrides.compose:
        for path in _list_unread_compose_files(project[FILES_READ], paths):
            notes.assume(f"not applied. If it is deployed, list it under 'compose:' in {FILE_NAME}.", path.name)

    for service in ignored:
        if AMQP.port in service.ports and service.name not in overrides.roles:
            advice = f"If clients connect to it, state its role in {FILE_NAME}."
            notes.assume(f"not run, although it has port {AMQP.port}. {advice}", service.name)
        if is_keepalived(service):
            notes.assume(
                UntestedPart("not run, because it shares no proxy's network; its VIP is not tested."), service.name
            )


def _list_unread_compose_files(files_read: Sequence[str], paths: Sequence[Path]) -> Iterator[Path]:
    folder = Path(files_read[0]).parent
    for path in paths:
        if path.parent == folder and _COMPOSE_FILE_NAME.fullmatch(path.name) and str(path) not in files_read:
            yield path


def list_skipped_setup(
    brokers: Sequence[Candidate], services: Mapping[str, Service], not_run: Sequence[Candidate], paths: Sequence[Path]
) -> list[str]:
    """Return the jobs, hooks, scripts and exports whose policies or definitions no broker applies by itself."""
    skipped = [f"service {service.name}" for service in not_run if _is_setup_job(service)]
    for broker in brokers:
        if has_setup_command(str(broker.body.get("post_start"))):
            skipped.append(f"post_start of {broker.name}")
    return skipped + _list_skipped_files(brokers, services, paths)


def _is_setup_job(service: Candidate) -> bool:
    """Return whether the service's command, or a script among its inline configs, sets up the brokers."""
    try:
        texts = [" ".join(service.command_words)]
    except UserInputError:  # a malformed command does no harm in a service that is not run
        return False
    for config in service.body.get("configs", ()):
        texts.append(str(get_nested(service.project, "configs", config["source"], "content")))
    return has_setup_command("\n".join(texts))


def _list_skipped_files(
    brokers: Sequence[Candidate], services: Mapping[str, Service], paths: Sequence[Path]
) -> list[str]:
    has_definitions = False
    used_paths = set()
    for broker in brokers:
        files = MemberFiles(services[broker.name].files, environment=broker.environment)
        if find_boot_definitions(files) or has_setup_command(broker.start_script):
            has_definitions = True
        commands = f"{broker.scripts}\n{broker.body.get('healthcheck')}"
        for file in files:
            if mentions(commands, [PurePosixPath(file.target).name]):
                used_paths.add(file.origin)

    folder = brokers[0].project[FOLDER]
    unused = {os.path.relpath(path, folder): path for path in paths if path not in used_paths}
    skipped = find_setup_files(unused, has_definitions=has_definitions)
    if not has_definitions:
        skipped += [name for name, path in unused.items() if path.suffix == ".json" and is_export(path)]
    return skipped
