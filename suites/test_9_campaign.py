"""Chapter 9, combined faults: a random campaign (``--rmq-campaign``), and a replayed schedule (``--rmq-replay``)."""

import itertools
import time
from dataclasses import replace
from typing import Any

import pytest
from experiments.episode import run_episode

from pytest_rmqha.procedures.campaign.draw import draw_schedules
from pytest_rmqha.procedures.campaign.reader import read_schedule
from pytest_rmqha.procedures.campaign.schedule import Schedule
from pytest_rmqha.procedures.campaign.shrink import shrink
from pytest_rmqha.results.model import Reduction
from pytest_rmqha.session.episodes import FOLDER, Episodes
from pytest_rmqha.session.stash import SETTINGS
from pytest_rmqha.testing import ALLOW_FAILED_BOOT, format_count

pytestmark = pytest.mark.rmq_safety_checks

ATTEMPTS = 3  # replays in which a failure may recur before there is nothing to shrink


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Give each shard or worker a campaign of its own. The test's name is part of its seed."""
    settings = metafunc.config.stash[SETTINGS]
    if "stream" in metafunc.fixturenames and settings.campaign and settings.shard:
        numbers = [str(number) for number in range(1, settings.shard.count + 1)]
        metafunc.parametrize("stream", [f"{number}." for number in numbers], ids=numbers)


@pytest.fixture
def stream() -> str:
    """Provide the prefix of the episode numbers, which is empty unless several campaigns run."""
    return ""


@pytest.fixture
def episodes(request: pytest.FixtureRequest, rmq_stack: Any) -> Episodes:
    return Episodes(request.node, rmq_stack, run_episode)


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario(
    "L8",
    title="random combinations of faults lose no confirmed message, and the stack recovers from each",
    situation="random combinations of faults",
)
@pytest.mark.rmq_requires("campaign")
def test_random_combinations_of_faults_lose_nothing(episodes, stream, rmq_settings, rmq_random, pytestconfig):
    """Random schedules of overlapping faults run under load until the time is up. After each, the stack must recover
    with no confirmed message lost; the VIP must have one holder, and clients be served wherever the faults allow."""
    until = time.monotonic() + 60 * rmq_settings.campaign

    with episodes.judging():
        for number, schedule in enumerate(draw_schedules(rmq_random, episodes.repertoire), 1):
            episodes.run(f"episode-{stream}{number}", schedule)
            if time.monotonic() >= until or episodes.is_full:
                break
            if episodes.has_failed and pytestconfig.option.maxfail:
                break


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario(
    "L11",
    title="a schedule of faults loses no confirmed message, and the stack recovers",
    situation="replay of a schedule",
)
@pytest.mark.rmq_requires("replay")
def test_the_replay_of_a_schedule_loses_nothing(episodes, rmq_settings):
    """The faults in a schedule file run under load. The stack must recover in time with no confirmed message lost.
    With ``--rmq-shrink``, a failing schedule is reduced to the shortest one found that fails the same check."""
    schedule = read_schedule(rmq_settings.replay, episodes.repertoire)

    with episodes.judging():
        if rmq_settings.shrink:
            shrink_failure(episodes, schedule, time.monotonic() + 60 * rmq_settings.shrink)
        else:
            episodes.require_check(episodes.run("replay", schedule))


def shrink_failure(episodes: Episodes, schedule: Schedule, until: float) -> None:
    """Reproduce the failure, then save the shortest schedule that was seen to fail the same check."""
    for attempt in range(1, ATTEMPTS + 1):
        episode = episodes.run(f"replay-{attempt}", schedule)
        # A saved schedule may name the check that it fails. Otherwise take the first that failed in this replay.
        check = schedule.check
        if not check and episode.failed_checks:
            check = episode.failed_checks[0]
        if episode.fails(check):
            break
        if not episodes.require_check(episode):
            break
        if time.monotonic() >= until:
            break

    if episode.fails(check):
        save_shortest_schedule(episodes, schedule, check, until)
    else:
        size = len(schedule.steps)
        episodes.add_result(reduction=Reduction(check=check, before=size, after=size, failures=0, replays=attempt))
        replays = format_count(attempt, "replay")
        episodes.leave_undecided(f"there is nothing to shrink: no failure recurred in {replays}")


def save_shortest_schedule(episodes: Episodes, schedule: Schedule, check: str, until: float) -> None:
    trials = itertools.count(1)

    def fails(candidate: Schedule) -> bool | None:
        return episodes.run(f"trial-{next(trials)}", candidate, is_trial=True).fails(check)

    shrunk = shrink(replace(schedule, check=check), fails, until - time.monotonic(), time.monotonic)
    file = episodes.save("shrunk", shrunk.schedule, f"Reproduces in {shrunk.failures} of {shrunk.replays} replays.")
    reduction = Reduction(
        check=check,
        before=len(schedule.steps),
        after=len(shrunk.schedule.steps),
        failures=shrunk.failures,
        replays=shrunk.replays,
        is_minimal=shrunk.is_minimal,
        file=f"{FOLDER}/{file.name}",
        steps=tuple(str(step) for step in shrunk.schedule.steps),
    )
    episodes.add_result(reduction=reduction)
