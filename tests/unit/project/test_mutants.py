"""Every edit of a mutant applies, and the mutant differs from the reference only in the edited lines."""

from __future__ import annotations

import dataclasses
import difflib
import json
import re
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.mutation.edits import (
    Added,
    Certificate,
    Edit,
    EditFailed,
    Mode,
    OwnCopy,
    Removed,
    Replaced,
    SavedOnWindows,
    Shared,
    write_edited,
)
from tests.mutation.harmless import HARMLESS
from tests.mutation.mutant import REFERENCE, Harmless, Mutant, write_reference
from tests.mutation.mutants import MUTANTS, NOT_FILES
from tests.mutation.scenarios import build_selection, index_tests

CHANGES: tuple[Mutant | Harmless, ...] = (*MUTANTS, *(change for change in HARMLESS if not change.is_control))
AT_LEAST = 22


def contents(folder: Path) -> dict[str, tuple[int, list[str]]]:
    """Return the mode and the lines of each file, by relative path."""
    return {
        path.relative_to(folder).as_posix(): (path.stat().st_mode & 0o777, path.read_text().splitlines())
        for path in sorted(folder.rglob("*"))
        if path.is_file()
    }


def changed_lines(before: list[str], after: list[str]) -> tuple[list[str], list[str]]:
    """Return the removed lines and the added lines."""
    diff = list(difflib.ndiff(before, after))
    removed = [line[2:] for line in diff if line.startswith("- ")]
    added = [line[2:] for line in diff if line.startswith("+ ")]
    return removed, added


def overlaps(line: str, text: str) -> bool:
    """Return whether the text contains the whole line, or the line contains the text's only line."""
    if line in text.splitlines():
        return True
    stripped = text.strip("\n")
    is_single_line = "\n" not in stripped
    return is_single_line and stripped in line


def list_unexplained(lines: list[str], texts: list[str]) -> list[str]:
    """Return the lines that overlap none of the texts."""
    unexplained = []
    for line in lines:
        if not any(overlaps(line, text) for text in texts):
            unexplained.append(line)
    return unexplained


def find_original_lines(
    name: str, edits: tuple[Edit, ...], reference: Mapping[str, tuple[int, list[str]]]
) -> list[str]:
    """Return the lines of the reference from which this file was made. A new file has none."""
    for edit in edits:
        if isinstance(edit, OwnCopy) and edit.file == name:
            _mode, lines = reference[edit.name]
            return lines
    if name not in reference:
        return []
    _mode, lines = reference[name]
    return lines


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: change.id)
def test_a_change_differs_from_the_reference_in_its_own_lines_only(change: Mutant | Harmless, tmp_path: Path) -> None:
    all_edits = (*getattr(change, "base_edits", ()), *change.edits)
    reference = contents(write_reference(change.series, tmp_path / "reference"))

    mutant = contents(change.write(tmp_path / "mutant"))

    names = reference.keys() | mutant.keys()
    differing = {name for name in names if reference.get(name) != mutant.get(name)}
    assert differing == {edit.file for edit in all_edits}

    for name in differing:
        edits = [edit for edit in all_edits if edit.file == name]
        replacements = [edit for edit in edits if isinstance(edit, Replaced)]
        old_texts = [edit.old for edit in replacements]
        new_texts = [edit.new for edit in replacements]
        new_texts += [edit.text for edit in edits if isinstance(edit, Added)]
        changes_mode = any(isinstance(edit, Mode) for edit in edits)

        _mode, lines = mutant[name]
        removed, added = changed_lines(find_original_lines(name, all_edits, reference), lines)

        assert removed or added or changes_mode
        assert list_unexplained(removed, old_texts) == []
        assert list_unexplained(added, new_texts) == []


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: change.id)
def test_json_files_stay_valid(change: Mutant | Harmless, tmp_path: Path) -> None:
    for path in change.write(tmp_path / "mutant").rglob("*.json"):
        json.loads(path.read_text())


def test_there_are_enough_mutants_each_with_an_id_of_its_own() -> None:
    ids = [change.id for change in CHANGES]

    assert len(ids) == len(set(ids))
    assert len(MUTANTS) >= AT_LEAST
    assert not set(ids) & set(" ".join(NOT_FILES).split())


def test_no_two_changes_are_the_same(tmp_path: Path) -> None:
    folders = {change.id: repr(contents(change.write(tmp_path / change.id))) for change in CHANGES}

    assert len(set(folders.values())) == len(folders)


@pytest.mark.parametrize("change", CHANGES, ids=lambda change: change.id)
def test_every_scenario_expected_to_catch_a_mutant_has_a_test(change: Mutant | Harmless) -> None:
    assert change.scenarios
    assert build_selection(change.scenarios, index_tests())


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.id)
def test_mutant_states_the_failure_that_it_must_cause(mutant: Mutant) -> None:
    re.compile(mutant.expected_failure)
    assert mutant.expected_failure and mutant.description and mutant.exposed_by


@pytest.mark.parametrize(
    "edit",
    [
        Replaced("rabbitmq.conf", "heartbeat = 21", "heartbeat = 0"),
        Replaced("rabbitmq.conf", "heartbeat = 20", "heartbeat = 20"),
        Replaced("rabbitmq.conf", "cluster_formation", "x", times=1),
        Replaced("nothing.conf", "a", "b"),
        Mode("check_haproxy.sh", (REFERENCE / "check_haproxy.sh").stat().st_mode & 0o777),
        Mode("nothing.sh", 0o644),
        Added("rabbitmq.conf", "heartbeat = 0\n"),
        OwnCopy("lb1", "keepalived.conf"),
        Shared("rmq1", "rabbitmq.conf"),
        Removed("rabbitmq.config"),
        SavedOnWindows("nothing.json"),
        Certificate("rabbitmq.conf"),
    ],
    ids=lambda edit: f"{type(edit).__name__}-{edit.file}",
)
def test_an_edit_that_changes_nothing_fails(edit: Edit, tmp_path: Path) -> None:
    with pytest.raises(EditFailed):
        write_edited(REFERENCE, tmp_path / "mutant", (edit,))


def test_a_mutant_without_an_edit_fails(tmp_path: Path) -> None:
    nothing = dataclasses.replace(MUTANTS[0], edits=())

    with pytest.raises(EditFailed, match="the reference itself"):
        nothing.write(tmp_path / "mutant")


def test_the_reference_itself_is_never_written_to(tmp_path: Path) -> None:
    before = contents(REFERENCE)

    for change in CHANGES:
        change.write(tmp_path / change.id)

    assert contents(REFERENCE) == before
