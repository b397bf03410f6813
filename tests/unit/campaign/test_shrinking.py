"""Shrinking, with replays that take a minute of a fake clock."""

import itertools

from pytest_rmqha.campaign.shrink import shrink
from tests.support.inputs.schedules import schedule, step

CULPRITS = (step("kill", at=2), step("isolate", "follower-1", at=4, repeat=3))
NOISE = (step("slow"), step("kill-haproxy", "standby", at=3), step("freeze", "follower-2", at=9))
LONG = schedule(*CULPRITS, *NOISE)


def run(fails, minutes):
    replays = []

    def replay(candidate):
        replays.append(candidate)
        return fails(candidate)

    return shrink(LONG, replay, 60 * minutes, lambda: 60 * len(replays)), replays


def has_both(candidate):
    return {"kill", "isolate"} <= {candidate_step.fault for candidate_step in candidate.steps}


def test_only_the_steps_and_repetitions_that_matter_remain():
    result, replays = run(has_both, 60)

    assert result.schedule == schedule(step("kill"), step("isolate", "follower-1", at=2))
    assert (result.failures, result.replays, result.is_minimal) == (5, 5, True)
    assert len(set(replays[:-5])) == len(replays) - 5


def test_the_time_limit_ends_the_search_and_leaves_time_for_replays():
    result, replays = run(has_both, 5)

    assert (len(replays), result.replays, result.is_minimal) == (5, 2, False)
    assert has_both(result.schedule)


def test_the_rate_counts_only_the_final_replays():
    results = itertools.chain([True], itertools.repeat(False))

    result, _ = run(lambda _: next(results), 60)

    assert len(result.schedule.steps) < len(LONG.steps)
    assert (result.failures, result.replays) == (0, 5)


def test_an_undecided_replay_neither_shrinks_nor_counts():
    results = itertools.cycle([None, None, False])

    result, _ = run(lambda _: next(results), 60)

    assert result.schedule == LONG
    assert result.replays in (1, 2)
