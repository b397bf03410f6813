"""Waits whose timeout is an observation for the scenario to judge, not an error. Options go to ``await_match``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from pytest_rmqha import clock
from pytest_rmqha.errors import BudgetSpent
from pytest_rmqha.waiting import await_match, seconds
from pytest_rmqha.workload.workload import Workload

T = TypeVar("T")


def poll_until(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> T:
    """Return the first answer that matches. On a timeout, ask once more and return that answer."""
    try:
        return await_match(ask, matches, **options)
    except BudgetSpent:
        return ask()


def matches_in_time(ask: Callable[[], T], matches: Callable[[T], bool], **options: Any) -> bool:
    """Return whether an answer matched before the timeout."""
    try:
        await_match(ask, matches, **options)
    except BudgetSpent:
        return False
    return True


def watch_for(duration: float, what: str) -> None:
    """Let ``duration`` seconds pass, where the observation is that something does not happen."""
    until = clock.now() + duration
    await_match(clock.now, lambda at: at >= until, what=what, within=seconds(duration + 30))


def count_confirms_within(workload: Workload, duration: float, *, after: float) -> int:
    """Count the confirms in ``duration`` seconds, beginning ``after`` seconds from now, when none is in flight any more."""

    def count() -> int:
        return sum(confirmed for confirmed, _ in workload.progress().values())

    with workload.timeline.waiting("any further confirm"):
        watch_for(after, "confirms in flight")
        before = count()
        watch_for(duration, "any further confirm")
        return count() - before
