"""The exit codes of ``rmqha verify``, made of what a run has recorded. Pure: a manifest in, a number out."""

from __future__ import annotations

from pytest_rmqha.results.overall import BROKEN, CONDITIONS, KEPT, standing
from pytest_rmqha.runs.manifest import UNCOLLECTED, Manifest

SAFE, UNSAFE, INTERRUPTED, NO_VERDICT, WRONG_USE, NOTHING_RAN = range(6)
"""From 2 on they have the numbers of pytest's own."""
ELSEWHERE = frozenset({"shard", "elsewhere"})


def code_of(manifest: Manifest) -> int:
    """A broken promise counts whatever ended the run. A run that was asked less than its profile has no verdict.

    One whose rest is another run's, as a shard's is, ends with 0: a pipeline goes on with the others, and a merge judges the whole.
    """
    found, status = standing(manifest), manifest.get("exit_status")
    state = found.state
    if state == BROKEN:
        return UNSAFE
    if not manifest["scenarios"] and not manifest.get("not_reached"):
        return NOTHING_RAN
    if status == INTERRUPTED and not manifest.get(UNCOLLECTED):  # pytest calls a broken collection an interrupt
        return INTERRUPTED
    if status == WRONG_USE:
        return WRONG_USE
    return SAFE if state in (KEPT, CONDITIONS) or {one.why for one in found.open} <= ELSEWHERE else NO_VERDICT


def without_a_run(status: int) -> int:
    """Of a session that had no scenario to run, or was refused: pytest's own from 2 on."""
    return {0: NOTHING_RAN, 1: NO_VERDICT}.get(status, status)
