"""Compares an earlier run with a later one."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

from pytest_rmqha.model.findings.known_failures import NO_DEFECT_IS_PROVEN
from pytest_rmqha.results.compare import files, times
from pytest_rmqha.results.compare.losses import Loss, find_changed_losses
from pytest_rmqha.results.compare.outcomes import NOT_COLLECTED, Result, collect_ids, collect_results
from pytest_rmqha.results.compare.times import PhaseChange, Time
from pytest_rmqha.results.known.observations import identify_test
from pytest_rmqha.results.model import FAILED, SAFETY_CHECKS, SUCCESSFUL, Check, FileChange, Manifest, ScenarioRecord
from pytest_rmqha.results.runs import identity
from pytest_rmqha.results.runs.identity import SAME_SETTINGS, Aspect, compare_stacks
from pytest_rmqha.results.verdict.assessment import IN_ANOTHER_RUN, Assessment, assess
from pytest_rmqha.results.verdict.exit_code import NO_VERDICT, SAFE, UNSAFE
from pytest_rmqha.results.verdict.open_items import OpenReason
from pytest_rmqha.scenarios.catalogue import DEMONSTRATION, PROMISE

SETTINGS = (*(name for name in SAME_SETTINGS if name != "seed"), "deployment", "config", "app", "agreement")
"""The seed is omitted, because every run draws its own."""
SELECTIONS = frozenset({OpenReason.NOT_CHOSEN, OpenReason.NOT_COLLECTED, OpenReason.NARROWED})


@dataclass(frozen=True)
class RunFolder:
    """A stored run: its manifest, and the folder that it was read from."""

    manifest: Manifest
    folder: Path

    @property
    def name(self) -> str:
        return self.manifest.run

    @cached_property
    def assessment(self) -> Assessment:
        return assess(self.manifest)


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
    """What differs between two runs.

    ``within_noise`` counts the measured times that changed by less than ``times.RULE`` requires. ``code`` names the
    changed source files of the tests, and ``files`` has the changes to the configuration.
    """

    before: RunFolder
    now: RunFolder
    results: tuple[ResultChange, ...]
    losses: tuple[Loss, ...]
    new_harms: Mapping[str, tuple[str, ...]]
    """For each promise that had failed already, the safety checks and the defects for which it fails only now."""
    times: Mapping[Time, tuple[PhaseChange, ...]]
    within_noise: int
    setup: tuple[Aspect, ...]
    code: tuple[str, ...]
    files: tuple[FileChange, ...]

    @property
    def newly_failed(self) -> tuple[ResultChange, ...]:
        return tuple(change for change in self.results if change.kind == PROMISE and change.now.state == FAILED)

    @property
    def worse_losses(self) -> tuple[Loss, ...]:
        """Those that are certain. The others leave the comparison open."""
        certain = [loss for loss in self.losses if loss.outcome == FAILED and not loss.is_unverified]
        return tuple(loss for loss in certain if loss.is_worse)

    @property
    def is_open(self) -> bool:
        """Whether something could be worse unseen. Two runs may leave out the same scenarios, however."""
        if self.before.manifest.altered or any(loss.is_worse for loss in self.losses):
            return True
        open_before = self.before.assessment.open
        open_now = [item for item in self.now.assessment.open if item.why not in IN_ANOTHER_RUN]
        return any(item.why not in SELECTIONS or item not in open_before for item in open_now)

    @property
    def exit_code(self) -> int:
        if self.newly_failed or self.worse_losses or self.new_harms:
            return UNSAFE
        return NO_VERDICT if self.is_open else SAFE


def compare(before: RunFolder, now: RunFolder) -> Comparison:
    earlier = before.manifest
    later = now.manifest
    measured_times = times.pair_times(earlier, later)
    changed_times = [time for time in measured_times if time.is_change]
    return Comparison(
        before=before,
        now=now,
        results=(*_find_changes(earlier, later, PROMISE), *_find_changes(earlier, later, DEMONSTRATION)),
        losses=tuple(find_changed_losses(earlier, later)),
        new_harms=_find_new_harms(earlier, later),
        times={time: times.find_changed_phases(time, earlier.outages, later.outages) for time in changed_times},
        within_noise=len(measured_times) - len(changed_times),
        setup=tuple(compare_setups(earlier, later)),
        code=tuple(identity.find_changed_code(earlier, later)),
        files=tuple(files.compare_saved_files(earlier, later, before.folder, now.folder)),
    )


def compare_setups(first: Manifest, other: Manifest) -> list[Aspect]:
    """Return the settings, images, programs and tools that differ.

    A stack that never started has only settings and tools.
    """
    rows = [identity.compare_subjects(first, other)]
    for name in SETTINGS:
        rows.append(Aspect(f"the setting {name}", first.setting(name) or "not set", other.setting(name) or "not set"))
    rows += compare_stacks(first, other)
    for name in ("engine", "compose"):
        if name in first.stack and name in other.stack:
            rows.append(Aspect(f"docker {name}", first.stack[name], other.stack[name]))
    for name, version in first.versions.items():
        if name in other.versions:
            rows.append(Aspect(name, version, other.versions[name]))
    return [row for row in rows if row.differs]


def _find_new_harms(earlier: Manifest, later: Manifest) -> dict[str, tuple[str, ...]]:
    failed_before = {identify_test(record): record for record in earlier.scenarios if record.outcome == FAILED}
    harms: dict[str, tuple[str, ...]] = {}
    for record in later.scenarios:
        if record.kind != PROMISE or identify_test(record) not in failed_before:
            continue
        known = {check.checker for check in _list_harms(failed_before[identify_test(record)])}
        if messages := [check.message for check in _list_harms(record) if check.checker not in known]:
            name = record.ids[0]
            harms[name] = (*harms.get(name, ()), *messages)
    return harms


def _list_harms(record: ScenarioRecord) -> list[Check]:
    """Return the failures that no chance explains. Losses are left to ``losses``, which compares their numbers."""
    failed = [check for check in record.checks if check.outcome == FAILED and not check.accepted]
    harms = [check for check in failed if check.name in (*SAFETY_CHECKS, NO_DEFECT_IS_PROVEN)]
    return [check for check in harms if not check.counts_lost]


def _find_changes(earlier: Manifest, later: Manifest, kind: str) -> list[ResultChange]:
    """Return the scenarios whose state changed. A change of the reason alone is not reported."""
    known_ids = collect_ids((earlier, later), kind)
    earlier_results = collect_results(earlier, known_ids, kind)
    later_results = collect_results(later, known_ids, kind)

    changes = []
    for name in earlier_results | later_results:
        before = earlier_results.get(name, NOT_COLLECTED)
        now = later_results.get(name, NOT_COLLECTED)
        if before.state != now.state:
            changes.append(ResultChange(id=name, before=before, now=now, kind=kind))
    return changes
