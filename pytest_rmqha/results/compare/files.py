"""Finds the changed configuration files and lines: between two runs, or between deployed and proposed files."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from difflib import unified_diff
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.deployment.files.opaque import choose_syntax, mask_line
from pytest_rmqha.formats.comments import strip_comment
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.results.model import FileChange, Manifest
from pytest_rmqha.results.runs.identity import find_changed_inputs
from pytest_rmqha.results.runs.saved_config import IMPORTED, masked, read_saved_text

# The values of ``FileChange.what``, which manifests store.
CHANGED = "changed"
ADDED = "new"
GONE = "gone"

# The notes that say why a changed file is shown without lines.
SILENT = "only in passwords or other masked text, comments, blanks or the order of keys"
NOT_SAVED = "its text is not in both runs' folders"
NOT_COMPARABLE = "it may be the same: only one of the runs has a checksum of the unmasked file"
NOT_SHOWN = "its lines are not shown, because secrets in this file cannot be masked reliably"
NOW_EXECUTABLE = "it is now executable"
NO_LONGER_EXECUTABLE = "it is no longer executable"

DIFF_HEADER_LINES = 2


class _FileKey(NamedTuple):
    name: str
    member: str


class _FileVersions(NamedTuple):
    """The checksums of a file before and after. One is None if the file was added or removed."""

    name: str
    old_sha256: str | None
    new_sha256: str | None

    @property
    def what(self) -> str:
        if self.old_sha256 is None:
            return ADDED
        return GONE if self.new_sha256 is None else CHANGED


def compare_saved_files(first: Manifest, other: Manifest, before: Path, now: Path) -> list[FileChange]:
    """Return the changes between the runs in the folders ``before`` and ``now``, if both recorded checksums."""
    if not (first.config_sha256 and other.config_sha256):
        return []

    old_checksums = _collect_checksums(first)
    new_checksums = _collect_checksums(other)
    changed_inputs = find_changed_inputs(first.keyed_digests, other.keyed_digests)
    for key, checksum in new_checksums.items():
        if f"{key.member}/{key.name}" in changed_inputs:
            new_checksums[key] = f"{checksum} with other masked text"
    are_comparable = (first.keyed_digests is None) == (other.keyed_digests is None)

    changes = []
    for change in _compare_checksums(old_checksums, new_checksums):
        old_text = read_saved_text(before, change.members[0], change.name)
        new_text = read_saved_text(now, change.members[0], change.name)
        described = _add_lines(change, old_text, new_text, why_no_text=NOT_SAVED if are_comparable else NOT_COMPARABLE)
        if are_comparable or described.note != SILENT:
            changes.append(described)
    return changes


def deployed_changes(base: Configuration, now: Configuration, mask: Callable[[str], str]) -> list[FileChange]:
    """Compare the files as the members read them, including the reference files that fill in for missing ones."""
    old_files = _collect_files(base)
    new_files = _collect_files(now)
    old_checksums = {key: file.sha256 for key, file in old_files.items()}
    new_checksums = {key: file.sha256 for key, file in new_files.items()}

    changes = []
    for change in _compare_checksums(old_checksums, new_checksums):
        key = _FileKey(change.name, change.members[0])
        old_text = masked(old_files[key], mask) if key in old_files else ""
        new_text = masked(new_files[key], mask) if key in new_files else ""
        changes.append(_add_lines(change, old_text, new_text, why_no_text=NOT_SHOWN))
    return changes + _compare_modes(old_files, new_files)


def _compare_modes(old: Mapping[_FileKey, ConfigFile], new: Mapping[_FileKey, ConfigFile]) -> list[FileChange]:
    """Return a change for each script that has gained or lost the permission to execute."""
    groups: dict[tuple[str, str], list[str]] = {}
    for key in sorted(old.keys() & new.keys()):
        if new[key].is_script and old[key].is_executable != new[key].is_executable:
            note = NOW_EXECUTABLE if new[key].is_executable else NO_LONGER_EXECUTABLE
            groups.setdefault((key.name, note), []).append(key.member)
    return [FileChange(name, tuple(members), CHANGED, note=note) for (name, note), members in groups.items()]


def _collect_checksums(manifest: Manifest) -> dict[_FileKey, str]:
    checksums = {}
    for member, files in manifest.config_sha256.items():
        for name, sha256 in files.items():
            checksums[_FileKey(name, member)] = sha256
    for name, sha256 in manifest.imported_sha256.items():
        checksums[_FileKey(name, IMPORTED)] = sha256
    return checksums


def _collect_files(configuration: Configuration) -> dict[_FileKey, ConfigFile]:
    """Return the files of all members, under the names that ``compute_digests`` gives them."""
    members = dict(configuration.members)
    if configuration.imported is not None:
        members[IMPORTED] = [configuration.imported]

    all_files = {}
    for member, files in members.items():
        for name, file in zip(compute_digests(files), files, strict=True):
            if not (file.is_generated and file.target.endswith("/")):  # a folder that the copy supplies
                all_files[_FileKey(name, member)] = file
    return all_files


def _compare_checksums(old: Mapping[_FileKey, str], new: Mapping[_FileKey, str]) -> list[FileChange]:
    """Return the changes without their lines. Members whose file changed in the same way share one."""
    groups: dict[_FileVersions, list[str]] = {}
    for key in sorted(old.keys() | new.keys()):
        file = _FileVersions(key.name, old.get(key), new.get(key))
        if file.old_sha256 != file.new_sha256:
            groups.setdefault(file, []).append(key.member)
    return [FileChange(file.name, tuple(members), file.what) for file, members in groups.items()]


def _add_lines(change: FileChange, old_text: str | None, new_text: str | None, *, why_no_text: str) -> FileChange:
    """Add the changed lines, or a note on why there are none. An added or removed file needs no note."""
    needs_note = change.what == CHANGED
    if old_text is None or new_text is None:
        return replace(change, note=why_no_text) if needs_note else change

    old_lines = _list_significant_lines(change.name, old_text)
    new_lines = _list_significant_lines(change.name, new_text)
    diff = list(unified_diff(old_lines, new_lines, lineterm="", n=0))
    lines = tuple(line for line in diff[DIFF_HEADER_LINES:] if not line.startswith("@@"))
    if needs_note and not lines:
        return replace(change, note=SILENT)
    return replace(change, lines=lines)


def _list_significant_lines(name: str, text: str) -> list[str]:
    """Return the lines without comments, passwords and blanks."""
    if name.endswith(".json"):
        # Definitions are often exported as a single line.
        with contextlib.suppress(ValueError):
            text = json.dumps(json.loads(text), indent=1, sort_keys=True, ensure_ascii=False)
    # An earlier release saved opaque text too.
    syntax = choose_syntax(ConfigFile(name=name, origin=Path(name), target=name, content=b"", mode=0))
    lines = (mask_line(strip_comment(name, line).rstrip(), syntax) for line in text.splitlines())
    return [line for line in lines if line]
