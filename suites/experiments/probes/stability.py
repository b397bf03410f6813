"""Waits for a value to stop changing."""

from collections.abc import Callable
from typing import Any, TypeVar

from pytest_rmqha import clock
from pytest_rmqha.waiting import await_match
from pytest_rmqha.workload.workload import Workload

T = TypeVar("T")


def await_stable(
    ask: Callable[[], T], duration: float, accepts: Callable[[T], bool] = lambda _: True, **options: Any
) -> T:
    """Return an accepted answer once it has not changed for ``duration`` seconds. Options go to ``await_match``."""
    changes: list[tuple[float, T]] = []

    def measure() -> float:
        value = ask()
        if not changes or value != changes[-1][1]:
            changes.append((clock.now(), value))
        return clock.now() - changes[-1][0] if accepts(value) else 0.0

    await_match(measure, lambda stable_for: stable_for >= duration, **options)
    return changes[-1][1]


def count_confirms(workload: Workload) -> int:
    return sum(confirmed for confirmed, _ in workload.progress().values())
