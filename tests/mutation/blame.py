"""Does the first line of the files that a red verdict names belong to the change? What it names first is what people mend."""

from __future__ import annotations

import difflib
import re
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.location import Location
from tests.mutation.edits import OwnCopy
from tests.mutation.mutant import Mutant

THE_LINE, ITS_FILE, ELSEWHERE, NOTHING = "the line to blame", "another line of its file", "another file", "no line"
_WORD = re.compile(r"[\w-]{4,}|\b[A-Z]{3}\b")


@dataclass(frozen=True)
class Changed:
    """``numbers``: of lines that are new or different. ``gone``: what the lines said that are no longer there."""

    numbers: frozenset[int]
    gone: tuple[str, ...]


def classify_first_suspect(mutant: Mutant, locations: Sequence[Location]) -> str:
    """Classify the first suspect. A missing setting is to blame if the change removed a line with its name."""
    if not locations:
        return NOTHING
    first = locations[0]
    found = changes(mutant).get(first.file.removeprefix("config/"))
    if found is None:
        return ELSEWHERE
    if first.line is None:
        is_it = not set(_WORD.findall(first.text)).isdisjoint(_WORD.findall(" ".join(found.gone)))
    else:
        is_it = first.line in found.numbers
    return THE_LINE if is_it else ITS_FILE


def changes(mutant: Mutant) -> dict[str, Changed]:
    """File -> what of it the mutant has otherwise than the files that it was made of."""
    copies = {edit.file: edit.name for edit in mutant.edits if isinstance(edit, OwnCopy)}
    with tempfile.TemporaryDirectory() as place:
        good, bad = mutant.without_mistake(Path(place) / "good"), mutant.write(Path(place) / "bad")
        found = {
            edit.file: _changed(_lines(good / copies.get(edit.file, edit.file)), _lines(bad / edit.file))
            for edit in mutant.edits
        }
        if mutant.blamed is not None:
            file, text = mutant.blamed
            (number,) = (number for number, line in enumerate(_lines(bad / file), 1) if text in line)
            its = found.get(file, Changed(frozenset(), ()))
            found[file] = Changed(its.numbers | {number}, its.gone)
    return found


def _lines(file: Path) -> list[str]:
    return file.read_text(encoding="utf-8").splitlines() if file.is_file() else []


def _changed(before: list[str], after: list[str]) -> Changed:
    steps = [s for s in difflib.SequenceMatcher(None, before, after, autojunk=False).get_opcodes() if s[0] != "equal"]
    return Changed(
        frozenset(number + 1 for _, _, _, begin, end in steps for number in range(begin, end)),
        tuple(line for _, begin, end, _, _ in steps for line in before[begin:end]),
    )
