"""Finds the changed configuration files by their checksums, and the changed settings in those that runs have saved."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from pytest_rmqha.deployment.configuration import Configuration
from pytest_rmqha.deployment.effective.comparison import SettingDifference, compare_settings
from pytest_rmqha.deployment.effective.definitions import compare_declarations
from pytest_rmqha.deployment.effective.files import FileReader
from pytest_rmqha.deployment.effective.listing import list_differences
from pytest_rmqha.deployment.effective.members import read_programs
from pytest_rmqha.deployment.files.folder import compute_digests
from pytest_rmqha.formats.config_file import BALANCER_TARGETS, BROKER_TARGETS, ConfigFile
from pytest_rmqha.model.setting_changes import DECLARED, ListedDifference, Program
from pytest_rmqha.results.model import FileChange, Manifest
from pytest_rmqha.results.runs.identity import find_changed_inputs
from pytest_rmqha.results.runs.saved_config import IMPORTED, read_saved_text

# The values of ``FileChange.what``, which manifests store.
CHANGED = "changed"
ADDED = "new"
GONE = "gone"

# The notes that say why a changed file is shown without lines.
SILENT = "only in passwords or other masked text, comments, blanks or the order of keys"
NOT_SAVED = "its text is not in both runs' folders"
NOT_COMPARABLE = "it may be the same: only one of the runs has a checksum of the unmasked file"
NOT_SHOWN = "its lines are not shown, because secrets in this file cannot be masked reliably"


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


def list_changed_files(base: Configuration, now: Configuration) -> list[FileChange]:
    """Name the members' files whose text differs, including the reference files that fill in for missing ones."""
    old_checksums = {key: file.sha256 for key, file in _collect_files(base).items()}
    new_checksums = {key: file.sha256 for key, file in _collect_files(now).items()}
    return _compare_checksums(old_checksums, new_checksums)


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

    differences = _compare_texts(_make_file(change.name, old_text), _make_file(change.name, new_text))
    lines = tuple(line for difference in list_differences(differences) for line in _format_difference(difference))
    if needs_note and not lines:
        return replace(change, note=SILENT)
    return replace(change, lines=lines)


def _make_file(name: str, text: str) -> ConfigFile:
    """Return a saved file as its program's only one. A drop-in takes the place of the main file."""
    targets = {**BROKER_TARGETS, **BALANCER_TARGETS}
    if name not in targets:
        name = {".conf": "rabbitmq.conf", ".cfg": "haproxy.cfg"}.get(Path(name).suffix, name)
    return ConfigFile(name=name, origin=Path(name), target=targets.get(name, name), content=text.encode(), mode=0)


def _compare_texts(old: ConfigFile, new: ConfigFile) -> list[SettingDifference]:
    """Compare the settings or, if they show nothing, the lines: the run has not saved what the file includes."""
    if new.name.endswith(".json"):
        return compare_declarations([old], [new])
    readers = [FileReader(file=file, name=file.name, program=Program.FILE) for file in (old, new)]
    differences = compare_settings(read_programs([old]), read_programs([new]))
    return differences or compare_settings(*(reader.read_content() for reader in readers))


def _format_difference(difference: ListedDifference) -> Iterator[str]:
    if difference.before == difference.after:  # only masked text differs
        return
    scope = "" if difference.program is Program.FILE else difference.scope
    name = scope if difference.key == DECLARED else ": ".join(filter(None, [scope, difference.key]))
    for sign, value in (("-", difference.before), ("+", difference.after)):
        if value is not None:
            yield f"{sign}{name} = {value}" if value else f"{sign}{name}"
