"""Compares the files in the folder that the copy does not get, such as a firewall's rules or a Compose file."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path, PurePosixPath

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.files import CONTENT, FileReader
from pytest_rmqha.deployment.effective.setting import Scope, Setting
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.formats.config_file import read_file
from pytest_rmqha.importers.common.listing import list_folder, list_near_top
from pytest_rmqha.model.setting_changes import Program
from pytest_rmqha.rules.changes.other_files import select_changed, select_other_files

_YAML = (".yaml", ".yml")
_CONFIGURATION_SUFFIXES = (*_YAML, ".conf", ".cfg", ".config", ".sh")
"""A folder of containers may hold a whole application. Of the rest of it, only such files can set up the stack."""


def compare_other_files(old: Configuration, new: Configuration, our_files: Collection[str]) -> list[SettingDifference]:
    old_files = _list_files(old, new.deployment.folder)
    new_files = _list_files(new, old.deployment.folder)
    old_names = _select_unread(old, old_files)
    new_names = _select_unread(new, new_files)
    # A file that a member gets on one side only is listed for that member.
    names = (old_names & new_names) | (old_names - new_files.keys()) | (new_names - old_files.keys())
    candidates = [name for name in names if PurePosixPath(name).name not in our_files]
    changed = select_changed(candidates, old_files, new_files)
    return compare_settings(_read(old, old_files, changed), _read(new, new_files, changed))


def _list_files(files: Configuration, other_checkout: Path) -> dict[str, Path]:
    deployment = files.deployment
    folder = deployment.folder
    if deployment.software.is_package:
        listing = list_folder(folder).files
    else:
        paths = [path for path in list_near_top(folder) if path.suffix in _CONFIGURATION_SUFFIXES]
        listing = {path.relative_to(folder).as_posix(): path for path in paths if not path.name.startswith(".")}
        listing |= _list_build_contexts(files)
    if other_checkout != folder and other_checkout.is_relative_to(folder):
        return {name: path for name, path in listing.items() if not path.is_relative_to(other_checkout)}
    return listing


def _list_build_contexts(files: Configuration) -> dict[str, Path]:
    """Return the files that a Dockerfile may copy into an image."""
    folder = files.deployment.folder
    listing = {}
    for context in {service.build.context for service in files.deployment.services.values() if service.build}:
        for name, path in list_folder(context).files.items():
            listing[os.path.relpath(context / name, folder)] = path
    return listing


def _select_unread(files: Configuration, listing: Mapping[str, Path]) -> set[str]:
    """A file of YAML may embed a member's file, and yet say more."""
    return select_other_files(files, listing) | {name for name in listing if name.endswith(_YAML)}


def _read(files: Configuration, listing: Mapping[str, Path], names: Collection[str]) -> Iterator[Setting]:
    for name in names:
        if name not in listing:
            continue
        path = listing[name]
        try:
            file = read_file(path, name, files.deployment.folder)
        except UserInputError:  # it is too large, or only root may read it, so it counts as changed
            yield Setting(program=Program.OTHER_FILE, scope=Scope("file", name), key=CONTENT, value=str(path))
            continue
        known_lines = _list_copied_lines(files) if name.endswith(_YAML) else ()
        reader = FileReader(file=file, name=name, program=Program.OTHER_FILE, known_lines=known_lines)
        yield from reader.read_content()


def _list_copied_lines(files: Configuration) -> set[str]:
    copied = {file for member in files.members.values() for file in member}.union(files.definitions)
    return {"", *(line.strip() for file in copied for line in file.lines)}
