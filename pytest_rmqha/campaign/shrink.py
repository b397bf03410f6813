"""Removes steps from a failing schedule while the same check still fails, then measures how often the result fails."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.campaign.schedule import Schedule, Step

REPLAYS = 5
SEARCH_SHARE = 0.6
"""The share of the time for the search. The rest is for the final replays."""


@dataclass(frozen=True)
class Shrunk:
    """The smallest failing schedule that was found. It failed in ``failures`` of ``replays`` further replays.

    It ``is_minimal`` if every reduction of it was tried once, and none failed.
    """

    schedule: Schedule
    failures: int
    replays: int
    is_minimal: bool


def shrink(
    schedule: Schedule, fails: Callable[[Schedule], bool | None], seconds: float, clock: Callable[[], float]
) -> Shrunk:
    """Shrink the schedule within ``seconds``.

    A replay that has begun is finished, and there is at least one final replay. ``fails`` returns None for an undecided
    replay, which the rate omits. It also omits the replay that selected the result, which would inflate it.
    """
    began = clock()
    tried = {schedule}
    while clock() - began < SEARCH_SHARE * seconds:
        candidate = _find_untried_reduction(schedule, tried)
        if candidate is None:
            break
        tried.add(candidate)
        if fails(candidate):
            schedule = candidate

    results = [fails(schedule)]
    while len(results) < REPLAYS and clock() - began < seconds:
        results.append(fails(schedule))

    decided = [result for result in results if result is not None]
    is_minimal = _find_untried_reduction(schedule, tried) is None
    return Shrunk(schedule=schedule, failures=decided.count(True), replays=len(decided), is_minimal=is_minimal)


def _find_untried_reduction(schedule: Schedule, tried: set[Schedule]) -> Schedule | None:
    for reduction in list_reductions(schedule):
        if reduction not in tried:
            return reduction
    return None


def list_reductions(schedule: Schedule) -> Iterator[Schedule]:
    """Yield smaller schedules. A replay takes a minute, so those that remove the most come first."""
    for subset in _list_subsets(schedule.steps):
        if 0 < len(subset) < len(schedule.steps):
            yield schedule.with_steps(subset)

    for index, step in enumerate(schedule.steps):
        if step.repeat > 1:
            steps = list(schedule.steps)
            steps[index] = replace(step, repeat=1)
            yield schedule.with_steps(steps)


def _list_subsets(steps: tuple[Step, ...]) -> Iterator[Sequence[Step]]:
    """Yield the steps of each recurring fault, of each layer and of each half, and then all steps but one."""
    for fault, count in Counter(step.fault for step in steps).most_common():
        if count > 1:
            yield [step for step in steps if step.fault == fault]

    for layer, _ in Counter(step.type.hits for step in steps).most_common():
        yield [step for step in steps if step.type.hits == layer]

    middle = len(steps) // 2
    if middle > 1:
        yield steps[:middle]
        yield steps[middle:]

    for index in reversed(range(len(steps))):
        yield steps[:index] + steps[index + 1 :]
