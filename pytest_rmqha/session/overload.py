"""Distinguishes a machine that is too slow for large definitions from a configuration that is too slow.

All brokers share this machine's cores. With many queues or a stated load, a time limit that is missed while the CPUs are saturated says nothing
about the user's servers, so it is undecided. A lost message fails regardless.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from pytest_rmqha.checkers.verdict import Outcome, Verdict
from pytest_rmqha.errors import InvariantNotUpheld, NoVerdict
from pytest_rmqha.lease import Stage
from pytest_rmqha.queues.size import MANY_QUEUES

SATURATED = 0.85


class CpuMonitor:
    """Measures the machine's CPU use from its creation on."""

    def __init__(self, queues: int, is_loaded: bool = False) -> None:
        self._queues, self._is_loaded = queues, is_loaded
        self._start = read_cpu_times()

    def describe_overload(self) -> str:
        """Return why time limits cannot be judged, or an empty string."""
        busy, total = (now - then for now, then in zip(read_cpu_times(), self._start, strict=True))
        if (self._queues <= MANY_QUEUES and not self._is_loaded) or not total or busy / total < SATURATED:
            return ""
        burden = "the stated load" if self._is_loaded else f"{self._queues} queues"
        return (
            f"this machine is too slow for {burden} (its {os.cpu_count()} cores were {busy / total:.0%} busy); "
            "use more cores, or allow more time, as with --rmq-budget-scale=2"
        )


def read_cpu_times() -> tuple[int, int]:
    """Return busy and total clock ticks since boot; zeros without /proc."""
    try:
        ticks = [int(word) for word in Path("/proc/stat").read_text().split()[1:9]]
    except (OSError, ValueError):
        return 0, 0
    return sum(ticks) - ticks[3] - ticks[4], sum(ticks)


@contextlib.contextmanager
def watch_for_overload(
    lease: contextlib.AbstractContextManager[Stage], queues: int, *, is_loaded: bool = False
) -> Iterator[Stage]:
    """Record an overload on the stage. An experiment that then aborted is undecided, unless it had lost messages."""
    monitor, stage = CpuMonitor(queues, is_loaded), None
    try:
        with lease as stage:
            yield stage
    except InvariantNotUpheld as error:
        has_lost = stage is not None and any(s.lost.count() for history in stage.histories for s in history.streams)
        if not has_lost and (overload := monitor.describe_overload()):
            raise NoVerdict(explain_overload(overload, error.args[0])) from error
        raise
    stage.overload = monitor.describe_overload()


def excuse_time_limit(verdict: Verdict, overload: str) -> Verdict:
    """Make a missed time limit undecided. A check of anything but seconds fails regardless."""
    if not overload or verdict.outcome is not Outcome.BROKEN or verdict.unit != "s" or not verdict.budget:
        return verdict
    reason = explain_overload(overload, verdict.reason)
    return replace(verdict, outcome=Outcome.UNDECIDED, reason=reason, measured=None, locations=())


def explain_overload(overload: str, observed: str) -> str:
    return f"{overload}. Observed: {observed}"
