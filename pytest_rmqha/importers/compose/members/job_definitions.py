"""Finds the definitions file that a job or a script imports, so that the run can import it in their place."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath
from typing import NamedTuple

from pytest_rmqha.formats.config_file import BROKER_TARGETS, ConfigFile, Export, read_file
from pytest_rmqha.formats.definitions.definitions import read_definitions
from pytest_rmqha.importers.common.manual_setup import has_import_command, has_policy_command
from pytest_rmqha.importers.compose.candidate import Candidate, mentions

_NAME = "definitions.json"
_SECTIONS_IN_VHOSTS = ("queues", "exchanges", "bindings", "policies", "parameters", "permissions", "topic_permissions")
_PLACEHOLDERS = ("${", "{{")
_COMMENT = re.compile(r"(?<!\S)#.*")
"""Matches ``# once old.json``, up to the end of its line."""
_UPLOAD = re.compile(
    r"import_definitions|rabbitmqadmin.*\bimport\b"
    r"|(?i:post)\b|\s-[a-zA-Z]*[TFd]\b|--(?:upload|data|json|form)"  # curl, wget or a library
)
"""Matches in ``curl -T defs.json``. Without it, a request for ``api/definitions`` is an export."""


class JobDefinitions(NamedTuple):
    """A definitions file, the set-up that imports it, and the set-up that the run still lacks."""

    file: Export
    importers: list[str]
    skipped_setup: list[str]


def read_export(folder: Path, name: str | Path) -> Export:
    file = read_file(folder / name, BROKER_TARGETS[_NAME], folder)
    return replace(Export.copy_of(file), name=_NAME)


def find_job_definitions(
    folder: Path, text_by_setup: Mapping[str, str], exports: Sequence[str], jobs: Sequence[Candidate]
) -> JobDefinitions | None:
    """Return the only one of the exports that the set-up imports, if it can be imported as it is."""
    importers_by_export = {}
    for export in exports:
        names = _list_names(folder / export, jobs)
        importers = [setup for setup, text in text_by_setup.items() if _imports(text, names)]
        if importers:
            importers_by_export[export] = importers
    if len(importers_by_export) != 1:
        return None

    [(export, importers)] = importers_by_export.items()
    file = read_export(folder, export)
    if not _is_self_contained(file):
        return None
    skipped = [setup for setup, text in text_by_setup.items() if setup not in importers or has_policy_command(text)]
    return JobDefinitions(file, importers, skipped)


def _imports(text: str, names: Sequence[str]) -> bool:
    code = _COMMENT.sub("", text)
    return has_import_command(code) and bool(_UPLOAD.search(code)) and mentions(code, names)


def _list_names(path: Path, jobs: Sequence[Candidate]) -> list[str]:
    """Return the file's name, and those under which the jobs mount it."""
    names = [path.name]
    for job in jobs:
        names += [PurePosixPath(file.target).name for file in job.files if file.origin == path]
    return names


def _is_self_contained(file: ConfigFile) -> bool:
    """Return whether the import needs nothing else that a job may do first, such as adding a vhost or a user."""
    definitions = read_definitions(file)
    if not definitions or any(placeholder in file.text for placeholder in _PLACEHOLDERS):
        return False
    vhosts = ["/", *(vhost.get("name") for vhost in definitions.get("vhosts", ()))]
    users = [user.get("name") for user in definitions.get("users", ())]
    for section in _SECTIONS_IN_VHOSTS:
        for entry in definitions.get(section, ()):
            if entry.get("vhost") not in vhosts or ("user" in entry and entry["user"] not in users):
                return False
    return True
