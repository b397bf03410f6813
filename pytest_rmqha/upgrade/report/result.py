"""Assembles the result of an upgrade from the tests of its steps."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from pytest_rmqha.checkers.messages.delivery import LOSS
from pytest_rmqha.results.model import FAILED, PASSED, UNDECIDED, ScenarioRecord, name_outcome
from pytest_rmqha.results.runbook import RunbookStep
from pytest_rmqha.results.upgrade_findings import (
    HostNeeds,
    ReleaseNote,
    UpgradeFinding,
    UpgradeImpact,
    UpgradeStepReport,
)

NOT_RUN = "not_run"
"""The result of a step whose test has no record."""


@dataclass(frozen=True)
class JudgedStep:
    """A step of the upgrade, with the result of its test."""

    report: UpgradeStepReport
    result: str = NOT_RUN
    runbook: tuple[RunbookStep, ...] = ()
    first_entry: int = 1
    """The number of this step's first entry in the runbook of the whole upgrade."""

    @property
    def is_reached(self) -> bool:
        return bool(self.report.is_complete or self.report.seconds or self.runbook)

    @property
    def is_blocked(self) -> bool:
        return any(finding.is_blocking for finding in self.report.findings)

    @property
    def has_passed(self) -> bool:
        return self.report.is_complete and self.result == PASSED and not self.is_blocked

    @property
    def outage(self) -> float | None:
        """The longest stall of any client, or None if the step did not run under load."""
        return self.report.outage if self.report.seconds else None


@dataclass(frozen=True)
class UpgradeResult:
    """Every step of an upgrade, in order."""

    origin: str
    target: str
    steps: tuple[JudgedStep, ...]
    has_loss: bool = False
    """Whether confirmed messages were lost. They are counted only after the last step."""

    @property
    def is_complete(self) -> bool:
        return all(step.report.is_complete for step in self.steps)

    @property
    def is_blocked(self) -> bool:
        return any(step.is_blocked for step in self.steps)

    @property
    def has_runbook(self) -> bool:
        return any(step.runbook for step in self.steps)

    @property
    def host_needs(self) -> HostNeeds | None:
        return self.steps[0].report.host_needs

    @property
    def tested_changes(self) -> list[ReleaseNote]:
        return [note for note in self.steps[0].report.release_notes if note.is_tested]

    @property
    def changes_to_check(self) -> list[ReleaseNote]:
        return [note for note in self.steps[0].report.release_notes if not note.is_tested]

    def find_obstacle(self) -> JudgedStep | None:
        """Return the first step that failed, else the one at which the upgrade ended, else any that did not pass."""
        obstacles = [step for step in self.steps if step.result == FAILED]
        obstacles += [step for step in self.steps if not step.report.is_complete]
        obstacles += [step for step in self.steps if not step.has_passed]
        return obstacles[0] if obstacles else None

    def group_findings(self) -> dict[UpgradeImpact, list[tuple[UpgradeStepReport, UpgradeFinding]]]:
        """Return the findings with their steps, the most severe impact first."""
        groups: dict[UpgradeImpact, list[tuple[UpgradeStepReport, UpgradeFinding]]] = {
            impact: [] for impact in UpgradeImpact
        }
        for step in self.steps:
            for finding in dict.fromkeys(step.report.findings):
                groups[finding.impact].append((step.report, finding))
        return {impact: findings for impact, findings in groups.items() if findings}


def assemble_upgrade(records: Iterable[ScenarioRecord]) -> UpgradeResult | None:
    """Return the upgrade that these tests report, if any. A step without a record has no title."""
    recorded = {}
    has_loss = False
    for record in records:
        if record.upgrade:
            recorded[record.upgrade.number] = JudgedStep(record.upgrade, _judge_step(record), record.runbook)
            has_loss = has_loss or LOSS in _list_failed_checks(record)
    if not recorded:
        return None

    first = recorded[min(recorded)].report
    blank = UpgradeStepReport(number=0, step_count=first.step_count, title="", origin=first.origin, target=first.target)
    steps = []
    next_entry = 1
    for number in range(1, first.step_count + 1):
        step = recorded.get(number) or JudgedStep(replace(blank, number=number))
        steps.append(replace(step, first_entry=next_entry))
        next_entry += len(step.runbook)
    return UpgradeResult(origin=first.origin, target=first.target, steps=tuple(steps), has_loss=has_loss)


def _judge_step(record: ScenarioRecord) -> str:
    """Return a step's own result. A loss fails the test of every step, but does not show which one caused it."""
    if _list_failed_checks(record) == {LOSS}:
        return UNDECIDED
    return name_outcome(record.outcome)


def _list_failed_checks(record: ScenarioRecord) -> set[str]:
    return {check.name for check in record.checks if check.outcome == FAILED and not check.accepted}
