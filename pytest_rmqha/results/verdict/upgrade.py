"""What the steps of an upgrade mean for the verdict. A stored run is judged without loading the feature."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from pytest_rmqha.results.model import FAILED, PASSED, UNDECIDED, Check, ScenarioRecord
from pytest_rmqha.results.upgrade_findings import (
    CHECK_NAMES,
    STEP_RAN,
    UpgradeStepReport,
)
from pytest_rmqha.results.verdict.ranking import list_problems


def find_unfinished_step(records: Iterable[ScenarioRecord]) -> int | None:
    """Return the number of the first step that is not complete, or has no record beside those of the other steps."""
    reports = _index_steps(records)
    if not reports:
        return None
    step_count = reports[min(reports)].step_count
    for number in range(1, step_count + 1):
        if number not in reports or not reports[number].is_complete:
            return number
    return None


def count_untested_changes(records: Iterable[ScenarioRecord]) -> int:
    """Return the number of breaking changes that the rehearsal leaves to the operator."""
    first_step = _index_steps(records).get(1)
    if first_step is None:
        return 0
    return len([note for note in first_step.release_notes if not note.is_tested])


def _index_steps(records: Iterable[ScenarioRecord]) -> dict[int, UpgradeStepReport]:
    return {record.upgrade.number: record.upgrade for record in records if record.upgrade}


def list_repeating_checks(records: Iterable[ScenarioRecord]) -> list[Check]:
    """Return the checks that only repeat a step's findings, or that the step was not completed."""
    names = (*CHECK_NAMES.values(), STEP_RAN)
    checks = []
    for record in records:
        if record.upgrade:
            checks += [check for check in record.checks if check.name in names and check.outcome != PASSED]
    return checks


def omit_upgrade_findings(records: Sequence[ScenarioRecord]) -> list[ScenarioRecord]:
    """Return the records for a list of failures, without the problems that the upgrade's own section shows.

    A test that has no other problem is left out. Never derive a verdict from the result.
    """
    repeating = list_repeating_checks(records)
    remaining = []
    for record in records:
        if not any(check in repeating for check in record.checks):
            remaining.append(record)
            continue
        checks = tuple(check for check in record.checks if check not in repeating)
        exception = record.exception if record.exception in list_problems(record) else None
        outcomes = {check.outcome for check in checks if not check.accepted}
        if exception or FAILED in outcomes:
            remaining.append(replace(record, checks=checks, exception=exception))
        elif UNDECIDED in outcomes:
            remaining.append(replace(record, outcome=UNDECIDED, checks=checks, exception=None))
    return remaining
