"""Two runs compared: the earlier one first. Everything that the terminal says of them, as data."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.catalogue import DEMONSTRATION, PROMISE
from pytest_rmqha.results.compare import files, setup, times
from pytest_rmqha.results.compare.files import FileChange
from pytest_rmqha.results.compare.outcomes import BROKEN, KEPT, UNKNOWN, Answer, answers_of, ids_of
from pytest_rmqha.results.compare.times import PhaseChange, Time
from pytest_rmqha.results.metrics.outages import outages_of
from pytest_rmqha.results.overall import Standing, standing
from pytest_rmqha.runs.identity import Row
from pytest_rmqha.runs.manifest import Manifest
from pytest_rmqha.runs.records import ACCEPTED

GOOD = frozenset({KEPT, ACCEPTED})


@dataclass(frozen=True)
class RunFolder:
    manifest: Manifest
    folder: Path

    @property
    def name(self) -> str:
        return str(self.manifest["run"])

    @property
    def standing(self) -> Standing:
        return standing(self.manifest)


@dataclass(frozen=True)
class AnswerChange:
    """``id`` of the catalogue or somebody's own; ``kind``: promise or demonstration."""

    id: str
    before: Answer
    now: Answer
    kind: str = PROMISE

    @property
    def is_worse(self) -> bool:
        """A promise that was kept, and the later run does not say so any more though it asked."""
        return self.kind == PROMISE and self.before.state in GOOD and self.now.is_asked and self.now.state not in GOOD


@dataclass(frozen=True)
class Comparison:
    """``within_noise``: how many measured times moved less than the rule of ``noise`` asks for."""

    before: RunFolder
    now: RunFolder
    answers: tuple[AnswerChange, ...]
    times: Mapping[Time, tuple[PhaseChange, ...]]
    within_noise: int
    setup: tuple[Row, ...]
    code: tuple[str, ...]
    files: tuple[FileChange, ...]

    @property
    def broken(self) -> tuple[AnswerChange, ...]:
        return tuple(one for one in self.answers if one.is_worse and one.now.state == BROKEN)


def compare(before: RunFolder, now: RunFolder) -> Comparison:
    first, other = before.manifest, now.manifest
    measured = times.times(first, other)
    moved = [one for one in measured if one.is_change]
    outages = outages_of(first, before.folder), outages_of(other, now.folder)
    return Comparison(
        before,
        now,
        (*_answers(first, other, PROMISE), *_answers(first, other, DEMONSTRATION)),
        {one: tuple(times.phases(one, *outages)) for one in moved},
        len(measured) - len(moved),
        tuple(setup.differences(first, other)),
        tuple(setup.changed_code(first, other)),
        tuple(files.changes(first, other, before.folder, now.folder)),
    )


def _answers(first: Manifest, other: Manifest, kind: str) -> list[AnswerChange]:
    """Of each id whose state is another one. Why something was not asked may change without telling anybody anything."""
    known = ids_of((first, other), kind)
    was, here = (answers_of(manifest, known, kind) for manifest in (first, other))
    pairs = {name: (was.get(name, UNKNOWN), here.get(name, UNKNOWN)) for name in {**was, **here}}
    return [AnswerChange(name, a, b, kind) for name, (a, b) in pairs.items() if a.state != b.state]
