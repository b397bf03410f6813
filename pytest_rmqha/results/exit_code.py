"""Derives the exit code of ``rmqha verify`` from the result of a run."""

from __future__ import annotations

from pytest_rmqha.results.model import FAILED, PASSED, Manifest
from pytest_rmqha.results.overall import CONDITIONS, overall_result

SAFE, UNSAFE, INTERRUPTED, NO_VERDICT, WRONG_USE, NOTHING_RAN = range(6)
"""From 2 on, the numbers are pytest's."""
IN_ANOTHER_RUN = frozenset({"shard", "elsewhere", "campaign"})


def get_exit_code(manifest: Manifest) -> int:
    """Return the exit code. A failed promise counts however the run ended; a run of part of its profile has no verdict.

    A run whose remaining tests belong to other runs, such as a shard, returns 0, so that a pipeline continues to the merge.
    So does a campaign or replay without a failure.
    """
    result = overall_result(manifest)
    if result.state == FAILED:
        return UNSAFE
    if not (manifest.scenarios or manifest.not_reached or manifest.has_withheld):
        return NOTHING_RAN
    if manifest.untestable:  # the session may stop itself, which pytest-xdist reports as an interrupt
        return NO_VERDICT
    # pytest also reports a collection error as an interrupt.
    if manifest.exit_status == INTERRUPTED and not manifest.uncollected:
        return INTERRUPTED
    if manifest.exit_status == WRONG_USE:
        return WRONG_USE
    is_safe = result.state in (PASSED, CONDITIONS) or {one.why for one in result.open} <= IN_ANOTHER_RUN
    return SAFE if is_safe else NO_VERDICT


def get_exit_code_without_run(status: int) -> int:
    """Return the exit code of a session that was refused or had no scenario to run."""
    return {0: NOTHING_RAN, 1: NO_VERDICT}.get(status, status)
