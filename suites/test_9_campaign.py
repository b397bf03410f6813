"""Chapter 9, combined faults: a random campaign (``--rmq-campaign``), and the replay of a schedule (``--rmq-replay``)."""

import itertools
import time
from dataclasses import replace
from typing import Any

import pytest
from experiments.episode import run_episode

from pytest_rmqha.campaign.draw import draw_schedules
from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import Schedule
from pytest_rmqha.campaign.shrink import shrink
from pytest_rmqha.results.model import Reduction
from pytest_rmqha.session.episodes import FOLDER, Episodes
from pytest_rmqha.session.stash import SETTINGS
from pytest_rmqha.testing import ALLOW_FAILED_BOOT, format_count

ATTEMPTS = 3


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Give each shard or worker a campaign of its own. The test's name is part of its seed."""
    settings = metafunc.config.stash[SETTINGS]
    if "stream" in metafunc.fixturenames and settings.campaign and settings.shard:
        metafunc.parametrize(
            "stream", [f"{number}." for number in range(1, settings.shard.count + 1)], ids=lambda s: s[:-1]
        )


@pytest.fixture
def stream() -> str:
    return ""


@pytest.fixture
def episodes(request: pytest.FixtureRequest, rmq_stack: Any) -> Episodes:
    return Episodes(request.node, rmq_stack, run_episode)


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("L8")
@pytest.mark.rmq_requires("campaign")
def test_random_combinations_of_faults_lose_nothing(episodes, stream, rmq_settings, rmq_random, pytestconfig):
    """Random schedules of overlapping faults run under load until the time is up. After each, the stack must recover
    with no confirmed message lost; the VIP must have one holder, and clients be served wherever the faults allow."""
    until = time.monotonic() + 60 * rmq_settings.campaign

    with episodes.judging():
        for number, schedule in enumerate(draw_schedules(rmq_random, episodes.repertoire), 1):
            episodes.run(f"episode-{stream}{number}", schedule)
            if time.monotonic() >= until or episodes.is_full or (episodes.has_failed and pytestconfig.option.maxfail):
                break


@ALLOW_FAILED_BOOT
@pytest.mark.rmq_scenario("L11")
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
        check = schedule.check or next(iter(episode.failed_checks), "")
        if episode.fails(check) or not episodes.require_check(episode) or time.monotonic() >= until:
            break
    if not episode.fails(check):
        episodes.add_result(reduction=Reduction(check, len(schedule.steps), len(schedule.steps), 0, attempt))
        episodes.leave_undecided(
            f"there is nothing to shrink: no failure recurred in {format_count(attempt, 'replay')}"
        )
        return
    trials = itertools.count(1)

    def fails(candidate: Schedule) -> bool | None:
        return episodes.run(f"trial-{next(trials)}", candidate, is_trial=True).fails(check)

    found = shrink(replace(schedule, check=check), fails, until - time.monotonic(), time.monotonic)
    file = episodes.save("shrunk", found.schedule, f"Reproduces in {found.failures} of {found.replays} replays.")
    sizes, rate = (len(schedule.steps), len(found.schedule.steps)), (found.failures, found.replays)
    steps = tuple(map(str, found.schedule.steps))
    episodes.add_result(reduction=Reduction(check, *sizes, *rate, found.is_minimal, f"{FOLDER}/{file.name}", steps))
