"""Removes steps from a failing schedule while the same check still fails, then measures how often the result fails."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from pytest_rmqha.campaign.schedule import Schedule

REPLAYS = 5
SEARCH_SHARE = 0.6
"""The share of the time for the search. The rest is for the final replays."""


@dataclass(frozen=True)
class Shrunk:
    """``failures`` of ``replays`` further replays failed. ``is_minimal``: no step could be removed in one attempt each."""

    schedule: Schedule
    failures: int
    replays: int
    is_minimal: bool


def shrink(
    schedule: Schedule, fails: Callable[[Schedule], bool | None], seconds: float, clock: Callable[[], float]
) -> Shrunk:
    """Shrink the schedule within ``seconds``. A replay that has begun is finished, and there is at least one final replay.

    ``fails`` returns None for an undecided replay, which the rate omits. It also omits the replay that selected the result,
    which would inflate it.
    """
    began, tried = clock(), {schedule}
    while clock() - began < SEARCH_SHARE * seconds:
        candidate = next((one for one in list_reductions(schedule) if one not in tried), None)
        if candidate is None:
            break
        tried.add(candidate)
        schedule = candidate if fails(candidate) else schedule
    results = [fails(schedule)]
    while len(results) < REPLAYS and clock() - began < seconds:
        results.append(fails(schedule))
    decided = [result for result in results if result is not None]
    return Shrunk(schedule, sum(decided), len(decided), tried.issuperset(list_reductions(schedule)))


def list_reductions(schedule: Schedule) -> Iterator[Schedule]:
    """Yield smaller schedules. A replay takes a minute, so those that remove the most come first."""
    steps = schedule.steps
    faults, layers = Counter(step.fault for step in steps), Counter(step.type.hits for step in steps)
    subsets = [[step for step in steps if step.fault == name] for name, count in faults.most_common() if count > 1]
    subsets += [[step for step in steps if step.type.hits == layer] for layer, _ in layers.most_common()]
    if len(steps) > 3:
        subsets += [list(steps[: len(steps) // 2]), list(steps[len(steps) // 2 :])]
    subsets += [[*steps[:number], *steps[number + 1 :]] for number in reversed(range(len(steps)))]
    yield from (schedule.with_steps(subset) for subset in subsets if 0 < len(subset) < len(steps))
    for number, step in enumerate(steps):
        if step.repeat > 1:
            yield schedule.with_steps([*steps[:number], replace(step, repeat=1), *steps[number + 1 :]])
