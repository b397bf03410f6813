"""Derives the exit code of ``rmqha verify`` from the result of a run."""

from __future__ import annotations

from pytest_rmqha.results.known.comparison import compare_run, has_new
from pytest_rmqha.results.known.entries import Standing
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.verdict.overall import OpenReason, RunState, overall_result

SAFE = 0
UNSAFE = 1
# The remaining numbers are pytest's.
INTERRUPTED = 2
NO_VERDICT = 3
WRONG_USE = 4
NOTHING_RAN = 5

IN_ANOTHER_RUN = frozenset({OpenReason.OTHER_SHARD, OpenReason.PASSED_EARLIER, OpenReason.CAMPAIGN})


def get_exit_code(manifest: Manifest) -> int:
    """Return the exit code of a run.

    A failed promise counts however the run ended, and a run of only part of its profile has no verdict. A run whose
    remaining tests belong to other runs, such as a shard, returns 0, so that a pipeline continues to the merge. So does
    a campaign or replay without a failure.

    With ``--fail-on-new``, only a new defect or failure counts, and whatever else leaves the run open still does.
    So does an assumption that only the changed files need, until it is confirmed.
    """
    result = overall_result(manifest)
    open_reasons = {item.why for item in result.open}
    if manifest.setting("fail_on_new") and manifest.baseline and not manifest.refused:
        compared = compare_run(manifest)
        if has_new(compared):
            return UNSAFE
        open_reasons -= {OpenReason.UNDECIDED, OpenReason.UNCONFIRMED}  # the deployed files may vouch for these
        if manifest.baseline.unconfirmed or any(item.standing is Standing.UNDECIDED for item in compared):
            open_reasons.add(OpenReason.UNDECIDED)
    elif result.state == RunState.FAILED:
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

    return SAFE if open_reasons <= IN_ANOTHER_RUN else NO_VERDICT


def get_exit_code_of_command(written: Manifest, status: int) -> int:
    """Return the exit code for the manifest on disk, once pytest has ended with ``status``.

    The status cannot improve the result. It only tells of an interrupt or an error after the manifest was written.
    """
    code = get_exit_code(written)
    is_finished = written.exit_status is not None
    if code == UNSAFE:
        return UNSAFE
    if is_finished and (code != SAFE or status == SAFE):
        return code
    return status if status in (INTERRUPTED, WRONG_USE) else NO_VERDICT


def get_exit_code_without_run(status: int) -> int:
    """Return the exit code of a session that was refused or had no scenario. It must not look like a verdict."""
    if status == SAFE:
        return NOTHING_RAN
    return status if status in (INTERRUPTED, WRONG_USE, NOTHING_RAN) else NO_VERDICT
