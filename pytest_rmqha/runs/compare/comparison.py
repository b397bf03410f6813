"""Compares an earlier run with a later one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.catalogue import DEMONSTRATION, PROMISE
from pytest_rmqha.results.model import FAILED, SUCCESSFUL, FileChange, Manifest
from pytest_rmqha.results.overall import OverallResult, overall_result
from pytest_rmqha.runs import identity
from pytest_rmqha.runs.compare import files, times
from pytest_rmqha.runs.compare.outcomes import NOT_COLLECTED, Result, collect_ids, collect_results
from pytest_rmqha.runs.compare.times import PhaseChange, Time
from pytest_rmqha.runs.identity import SAME_SETTINGS, Row, compare_stacks

SETTINGS = (*(name for name in SAME_SETTINGS if name != "seed"), "deployment", "config", "app", "agreement")
"""The seed is omitted, because every run draws its own."""


@dataclass(frozen=True)
class RunFolder:
    manifest: Manifest
    folder: Path

    @property
    def name(self) -> str:
        return self.manifest.run

    @property
    def overall(self) -> OverallResult:
        return overall_result(self.manifest)


@dataclass(frozen=True)
class ResultChange:
    """A scenario whose result differs. ``kind`` is promise or demonstration."""

    id: str
    before: Result
    now: Result
    kind: str = PROMISE

    @property
    def is_worse(self) -> bool:
        """Whether a promise passed before, and was tested again without passing."""
        return (
            self.kind == PROMISE
            and self.before.state in SUCCESSFUL
            and self.now.was_run
            and self.now.state not in SUCCESSFUL
        )


@dataclass(frozen=True)
class Comparison:
    """``within_noise`` counts the measured times that changed by less than ``times.RULE`` requires."""

    before: RunFolder
    now: RunFolder
    results: tuple[ResultChange, ...]
    times: Mapping[Time, tuple[PhaseChange, ...]]
    within_noise: int
    setup: tuple[Row, ...]
    code: tuple[str, ...]
    files: tuple[FileChange, ...]

    @property
    def newly_failed(self) -> tuple[ResultChange, ...]:
        return tuple(one for one in self.results if one.is_worse and one.now.state == FAILED)


def compare(before: RunFolder, now: RunFolder) -> Comparison:
    first, other = before.manifest, now.manifest
    measured = times.times(first, other)
    moved = [one for one in measured if one.is_change]
    return Comparison(
        before,
        now,
        (*_find_changes(first, other, PROMISE), *_find_changes(first, other, DEMONSTRATION)),
        {one: tuple(times.phases(one, first.outages, other.outages)) for one in moved},
        len(measured) - len(moved),
        tuple(compare_setups(first, other)),
        tuple(identity.changed_files(first.code_sha256 or {}, other.code_sha256 or {})),
        tuple(files.changes(first, other, before.folder, now.folder)),
    )


def compare_setups(first: Manifest, other: Manifest) -> list[Row]:
    """Return the settings, images, programs and tools that differ. A stack that never started has only settings and tools."""
    docker = [name for name in ("engine", "compose") if name in first.stack and name in other.stack]
    rows = [
        identity.compare_subjects(first, other),
        *((f"the setting {n}", first.setting(n) or "not set", other.setting(n) or "not set") for n in SETTINGS),
        *compare_stacks(first, other),
        *((f"docker {name}", first.stack[name], other.stack[name]) for name in docker),
        *((name, version, other.versions[name]) for name, version in first.versions.items() if name in other.versions),
    ]
    return [row for row in rows if row[1] != row[2]]


def _find_changes(first: Manifest, other: Manifest, kind: str) -> list[ResultChange]:
    """Return the scenarios whose state changed. A change of the reason alone is not reported."""
    known = collect_ids((first, other), kind)
    before, now = (collect_results(manifest, known, kind) for manifest in (first, other))
    pairs = {name: (before.get(name, NOT_COLLECTED), now.get(name, NOT_COLLECTED)) for name in {**before, **now}}
    return [ResultChange(name, a, b, kind) for name, (a, b) in pairs.items() if a.state != b.state]
