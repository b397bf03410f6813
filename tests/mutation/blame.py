"""Checks whether the first suspect of a failed run is a line that the mutant changed. Users fix that line first."""

from __future__ import annotations

import difflib
import re
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.rules.catalogue import RULES_BY_ID
from tests.mutation.edits import OwnCopy
from tests.mutation.mutant import Mutant

THE_LINE = "the line to blame"
ITS_FILE = "another line of its file"
ELSEWHERE = "another file"
NOTHING = "no line"

# Matches words that may name a setting, such as "ha-sync-mode" or "VIP".
_WORD = re.compile(r"[\w-]{4,}|\b[A-Z]{3}\b")


@dataclass(frozen=True)
class FileDiff:
    """The numbers of a file's new or changed lines, and the text of its removed lines."""

    numbers: frozenset[int]
    gone: tuple[str, ...]


def classify_first_suspect(mutant: Mutant, locations: Sequence[Location]) -> str:
    """Classify the first suspect. A missing setting is to blame if the change removed a line with its name."""
    if not locations:
        return NOTHING
    suspect = locations[0]
    diff = changes(mutant).get(suspect.file.removeprefix("config/"))
    if diff is None:
        return ELSEWHERE

    rule = RULES_BY_ID.get(suspect.rule)
    is_missing = suspect.text.endswith(" is not set") or (rule is not None and suspect.text == rule.absence)
    if suspect.line is None or is_missing:  # it may name the line beside which it belongs
        removed_words = _WORD.findall(" ".join(diff.gone))
        is_to_blame = any(word in removed_words for word in _WORD.findall(suspect.text))
    else:
        is_to_blame = suspect.line in diff.numbers
    return THE_LINE if is_to_blame else ITS_FILE


def changes(mutant: Mutant) -> dict[str, FileDiff]:
    """Return, by file name, how the mutant differs from the same configuration without the mistake."""
    copied_from = {edit.file: edit.name for edit in mutant.edits if isinstance(edit, OwnCopy)}
    diffs = {}
    with tempfile.TemporaryDirectory() as scratch:
        original = mutant.without_mistake(Path(scratch) / "good")
        mutated = mutant.write(Path(scratch) / "bad")
        for edit in mutant.edits:
            source = copied_from.get(edit.file, edit.file)
            diffs[edit.file] = _compare(_read_lines(original / source), _read_lines(mutated / edit.file))

        if mutant.blamed is not None:
            file, text = mutant.blamed
            lines = _read_lines(mutated / file)
            [blamed_number] = [number for number, line in enumerate(lines, 1) if text in line]
            diff = diffs.get(file, FileDiff(frozenset(), ()))
            diffs[file] = FileDiff(diff.numbers | {blamed_number}, diff.gone)
    return diffs


def _read_lines(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8").splitlines() if file.is_file() else []


def _compare(before: list[str], after: list[str]) -> FileDiff:
    numbers: set[int] = set()
    removed: list[str] = []
    matcher = difflib.SequenceMatcher(None, before, after, autojunk=False)
    for operation, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if operation != "equal":
            numbers.update(range(new_start + 1, new_end + 1))
            removed += before[old_start:old_end]
    return FileDiff(frozenset(numbers), tuple(removed))
