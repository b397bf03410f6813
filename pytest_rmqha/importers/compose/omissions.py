"""Names the parts of a Compose project that would change the stack, but are not part of the run."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from pytest_rmqha.base.masking.quotable import is_quotable
from pytest_rmqha.base.masking.words import MASKED
from pytest_rmqha.deployment.deployment import Service
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.compose.merging import PART_OF_VALUE
from pytest_rmqha.formats.config_file import MemberFiles
from pytest_rmqha.importers.common.listing import read_head
from pytest_rmqha.importers.common.manual_setup import find_setup_files, has_setup_command, is_export
from pytest_rmqha.importers.compose.candidate import Candidate, mentions
from pytest_rmqha.importers.compose.container_settings import get_nested
from pytest_rmqha.importers.compose.roles import is_keepalived
from pytest_rmqha.importers.compose.selection.files import FILES_READ, FOLDER, INACTIVE, INHERITED, UNSET
from pytest_rmqha.importers.notes import Notes
from pytest_rmqha.importers.overrides import FILE_NAME, Overrides
from pytest_rmqha.model.findings.difference import Effect
from pytest_rmqha.model.topology import AMQP

_COMPOSE_FILE_NAME = re.compile(r".*compose.*\.ya?ml")
"""Matches ``docker-compose.prod.yml``, which the project's owners may pass to Compose with ``-f``."""
_USUAL_VARIABLE = re.compile(r"[A-Z]{1,12}\d{0,2}|[A-Za-z][A-Za-z\d]*(?:_[A-Za-z\d]+)+")
"""Matches ``TAG`` and ``rabbit_user``."""


def note_omissions(
    project: Mapping[str, Any], paths: Sequence[Path], ignored: Sequence[Candidate], overrides: Overrides, notes: Notes
) -> None:
    """Note the variables, profiles, Compose files and ``ignored`` services that may matter in the deployment.

    ``paths`` are the files in the project's folder.
    """
    if unset := ", ".join(map(_name_variable, project[UNSET])):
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
                "not run, because it shares no proxy's network; its VIP is not tested.",
                service.name,
                effect=Effect.UNTESTED,
            )


def _name_variable(name: str) -> str:
    """Mask what Compose only takes for a name: a password after a comma or a $, or a whole entry that lacks its =."""
    is_safe = name == PART_OF_VALUE or _USUAL_VARIABLE.fullmatch(name) or is_quotable(name)
    return name if is_safe else MASKED


def _list_unread_compose_files(files_read: Sequence[str], paths: Sequence[Path]) -> Iterator[Path]:
    folder = Path(files_read[0]).parent
    for path in paths:
        if path.parent == folder and _COMPOSE_FILE_NAME.fullmatch(path.name) and str(path) not in files_read:
            yield path


class SkippedSetup(NamedTuple):
    """The policies and definitions that no broker applies by itself."""

    text_by_source: dict[str, str]
    """The commands of each job, hook and script."""
    exports: list[str]


def find_skipped_setup(
    brokers: Sequence[Candidate], services: Mapping[str, Service], not_run: Sequence[Candidate], paths: Sequence[Path]
) -> SkippedSetup:
    """Return the set-up that a run lacks. ``paths`` are the files in the project's folder."""
    texts = {f"service {service.name}": _read_job(service) for service in not_run}
    for broker in brokers:
        for hook in ("pre_start", "post_start"):
            texts[f"{hook} of {broker.name}"] = str(broker.body.get(hook))
    text_by_source = {source: text for source, text in texts.items() if has_setup_command(text)}

    files = _find_skipped_files(brokers, services, paths)
    return SkippedSetup(text_by_source | files.text_by_source, files.exports)


def _read_job(service: Candidate) -> str:
    """Return the service's command, and the scripts among its inline configs."""
    try:
        texts = [" ".join(service.command_words)]
    except UserInputError:  # a malformed command does no harm in a service that is not run
        return ""
    for config in service.body.get("configs", ()):
        texts.append(str(get_nested(service.project, "configs", config["source"], "content")))
    return "\n".join(texts)


def _find_skipped_files(
    brokers: Sequence[Candidate], services: Mapping[str, Service], paths: Sequence[Path]
) -> SkippedSetup:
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
    scripts = find_setup_files(unused, has_definitions=has_definitions)
    exports = []
    if not has_definitions:
        exports = [name for name, path in unused.items() if path.suffix == ".json" and is_export(path)]
    return SkippedSetup({name: read_head(unused[name]) for name in scripts}, exports)
