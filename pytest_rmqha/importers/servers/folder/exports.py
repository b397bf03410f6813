"""Finds the export in a folder of server files: the output of ``rabbitmqctl export_definitions``.

A run imports it once the cluster has formed. Definitions that a broker loads at boot do not count as an export, but
they also reveal the servers' version of RabbitMQ.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.base.problems import Problems
from pytest_rmqha.base.text.advice import (
    Draft,
    advise,
)
from pytest_rmqha.deployment.origin import find_boot_definitions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import ConfigFile, Export, read_file
from pytest_rmqha.formats.definitions.definitions import parse_definitions
from pytest_rmqha.importers.common.manual_setup import is_export
from pytest_rmqha.importers.servers.folder.layout import Layout

_BACKUP_ENDINGS = (".orig", "~")
_VERSION_NUMBER = re.compile(r"\d+\.\d+(?:\.\d+)?")
"""Matches the start of ``4.1.0-rc.1``, without the suffix of a pre-release or a custom build."""


class ExportSearch(NamedTuple):
    """The export, if there is one, and the RabbitMQ version, if any definitions state it."""

    export: Export | None = None
    version: str = ""


def find_export(
    layout: Layout, stated: str, brokers: Sequence[Sequence[ConfigFile]], problems: Problems
) -> ExportSearch:
    """Return the export and the version. Record a problem if there are several, and raise one if it is not JSON.

    ``stated`` is the path under ``definitions`` in rmqha.yaml, if any. ``brokers`` holds the files of each broker.
    """
    loaded_files = []
    for files in brokers:
        loaded_files += find_boot_definitions(files)
    loaded_contents = {file.content for file in loaded_files}
    exports = [file for file in _read_exports(layout, stated) if file.content not in loaded_contents]
    if len(exports) > 1:
        names = sorted(str(file.origin.relative_to(layout.listing.folder)) for file in exports)
        alternatives = [advise(Draft({"definitions": name}), when=f"if {name} is current") for name in names]
        problems.add(UserInputError("definitions exports", ", ".join(names), "one export", alternatives))
    if not exports:
        return ExportSearch(version=_find_first_version(loaded_files))

    file = exports[0]  # of several, any shows whether the version is still missing
    export = Export.copy_of(file)
    try:
        exported_version = _read_version(file)
    except json.JSONDecodeError as error:
        got = f"invalid JSON at column {error.colno} ({error.msg})"
        remedy = "export it again, or remove whatever is not JSON, such as a comment"
        raise UserInputError(file.where(error.lineno), got, "a definitions export", remedy) from None
    loaded_version = _find_first_version(loaded_files)
    return ExportSearch(export, exported_version or loaded_version)


def _read_exports(layout: Layout, stated: str) -> list[ConfigFile]:
    """Return the stated export, or else all in the folder. Of identical ones, only the first is returned."""
    folder = layout.listing.folder
    if stated:
        return [read_file(folder / stated, target="", folder=folder)]
    files_by_content = {}
    for path in reversed(layout.list_loose_files().values()):  # so that an earlier file overwrites a later one
        if path.suffix not in (".pem", ".key") and not _is_earlier_version(path) and is_export(path):
            file = read_file(path, target="", folder=folder)
            files_by_content[file.content] = file
    return list(files_by_content.values())


def _is_earlier_version(path: Path) -> bool:
    """Return whether ``patch`` or an editor has left the file beside the one that it has changed."""
    originals = [path.name.removesuffix(ending) for ending in _BACKUP_ENDINGS if path.name.endswith(ending)]
    return any(name and path.with_name(name).is_file() for name in originals)


def _find_first_version(files: Sequence[ConfigFile]) -> str:
    """Return the first version that any of the definitions state, or ""."""
    versions = []
    for file in files:
        with contextlib.suppress(ValueError, RecursionError):  # the lints report these files
            if version := _read_version(file):
                versions.append(version)
    return versions[0] if versions else ""


def _read_version(file: ConfigFile) -> str:
    """Return the version of the broker that exported the definitions, or ""."""
    definitions = parse_definitions(file)
    if not isinstance(definitions, dict):
        return ""
    version = definitions.get("rabbitmq_version") or definitions.get("rabbit_version")
    number = _VERSION_NUMBER.match(str(version))
    return number[0] if number else ""
