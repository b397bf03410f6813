"""Finds the edit that has caused a failure which the user's own files do not have."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.edits.repairs import Repair
from pytest_rmqha.edits.workspace import Workspace
from pytest_rmqha.fix.trials import Failure, FailureStatus, RunScenarios


def find_culprit(
    failure: Failure, repairs: Sequence[Repair], workspace: Workspace, run_scenarios: RunScenarios
) -> Repair | None:
    """Return the first repair with which the failure occurs, by bisection, or None if the runs do not show one.

    The failure must occur a second time. Otherwise an edit could be blamed for a race, which the next gate hides.
    """

    def test_first(count: int) -> FailureStatus:
        workspace.check_out(repairs[count - 1].after)
        subject = f"with {count} of {len(repairs)} edits, to find the one that does harm"
        return run_scenarios(failure.ids, subject).find_status(failure)

    revision = workspace.revision
    passing_count = 0
    failing_count = len(repairs)
    try:
        while failing_count - passing_count > 1:
            middle = (passing_count + failing_count) // 2
            status = test_first(middle)
            if status is FailureStatus.UNKNOWN:
                return None
            if status is FailureStatus.FAILS:
                failing_count = middle
            else:
                passing_count = middle
        has_recurred = failing_count < len(repairs) or test_first(failing_count) is FailureStatus.FAILS
    finally:
        workspace.check_out(revision)
    return repairs[failing_count - 1] if has_recurred else None
