"""Runs the episodes of a campaign or a replay, and shrinks a schedule that fails."""

from __future__ import annotations

import itertools
import random
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.campaign.draw import draw_schedules
from pytest_rmqha.campaign.episodes import FOLDER, Episodes
from pytest_rmqha.campaign.reader import read_schedule
from pytest_rmqha.campaign.schedule import Schedule
from pytest_rmqha.campaign.schedule_under_load import run_episode
from pytest_rmqha.campaign.shrink import shrink
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.results.model import Reduction

ATTEMPTS = 3  # replays in which a failure may recur before there is nothing to shrink


def create_episodes(item: pytest.Item, stack: Any) -> Episodes:
    return Episodes(item, stack, run_episode)


def run_campaign(
    episodes: Episodes, stream: str, minutes: float, generator: random.Random, *, stops_at_failure: bool
) -> None:
    """Run and judge random schedules until the time is up. ``stream`` is the prefix of the episode numbers."""
    until = time.monotonic() + 60 * minutes

    with episodes.judging():
        for number, schedule in enumerate(draw_schedules(generator, episodes.repertoire), 1):
            episodes.run(f"episode-{stream}{number}", schedule)
            if time.monotonic() >= until or episodes.is_full:
                break
            if episodes.has_failed and stops_at_failure:
                break


def replay_schedule(episodes: Episodes, file: Path, shrink_minutes: float | None) -> None:
    """Run and judge the schedule in a file. Given the time to do so, shrink it if it fails."""
    schedule = read_schedule(file, episodes.repertoire)

    with episodes.judging():
        if shrink_minutes:
            shrink_failure(episodes, schedule, time.monotonic() + 60 * shrink_minutes)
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
