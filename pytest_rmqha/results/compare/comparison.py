"""Compares an earlier run with a later one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.catalogue import DEMONSTRATION, PROMISE
from pytest_rmqha.results.compare import files, setup, times
from pytest_rmqha.results.compare.outcomes import BROKEN, KEPT, UNKNOWN, Answer, collect_ids, collect_results
from pytest_rmqha.results.compare.times import PhaseChange, Time
from pytest_rmqha.results.model import ACCEPTED, FileChange, Manifest
from pytest_rmqha.results.overall import OverallResult, overall_result
from pytest_rmqha.runs import identity
from pytest_rmqha.runs.identity import Row

GOOD = frozenset({KEPT, ACCEPTED})


@dataclass(frozen=True)
class RunFolder:
    manifest: Manifest
    folder: Path

    @property
    def name(self) -> str:
        return self.manifest.run

    @property
    def standing(self) -> OverallResult:
        return overall_result(self.manifest)


@dataclass(frozen=True)
class AnswerChange:
    """A scenario whose result differs. ``kind`` is promise or demonstration."""

    id: str
    before: Answer
    now: Answer
    kind: str = PROMISE

    @property
    def is_worse(self) -> bool:
        """Whether a promise passed before, and was tested again without passing."""
        return self.kind == PROMISE and self.before.state in GOOD and self.now.is_asked and self.now.state not in GOOD


@dataclass(frozen=True)
class Comparison:
    """``within_noise`` counts the measured times that changed by less than ``times.RULE`` requires."""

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
    return Comparison(
        before,
        now,
        (*_answers(first, other, PROMISE), *_answers(first, other, DEMONSTRATION)),
        {one: tuple(times.phases(one, first.outages, other.outages)) for one in moved},
        len(measured) - len(moved),
        tuple(setup.differences(first, other)),
        tuple(identity.changed_files(first.code_sha256 or {}, other.code_sha256 or {})),
        tuple(files.changes(first, other, before.folder, now.folder)),
    )


def _answers(first: Manifest, other: Manifest, kind: str) -> list[AnswerChange]:
    """Return the scenarios whose state changed. A change of the reason alone is not reported."""
    known = collect_ids((first, other), kind)
    before, now = (collect_results(manifest, known, kind) for manifest in (first, other))
    pairs = {name: (before.get(name, UNKNOWN), now.get(name, UNKNOWN)) for name in {**before, **now}}
    return [AnswerChange(name, a, b, kind) for name, (a, b) in pairs.items() if a.state != b.state]
