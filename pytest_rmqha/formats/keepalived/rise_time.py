"""Computes how long keepalived needs to notice that a balancer has recovered, or that it has failed."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Sequence

from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.keepalived.parser import read

NUMBER = re.compile(r"\d+(?:\.\d+)?")  # "10" or "0.5"


def read_rise_time(files: Sequence[ConfigFile]) -> float:
    """Return the seconds that the start-up delay and the slowest check of a balancer take together."""
    startup_delay = 0.0
    for statement in read(files).statements:
        if statement.keyword == "vrrp_startup_delay" and NUMBER.fullmatch(statement.argument):
            startup_delay = float(statement.argument)
    return startup_delay + _time_slowest_script(files, "rise")


def read_fall_time(files: Sequence[ConfigFile]) -> float:
    """Return the seconds after which the slowest check of a balancer has failed often enough."""
    return _time_slowest_script(files, "fall")


def read_detection_time(files: Sequence[ConfigFile], *, skips_runs: bool) -> float:
    """Return the longest time until the slowest check has failed, if its last run lasts until its timeout.

    ``skips_runs`` says that every run hangs for so long that keepalived leaves out the next.
    """
    times = []
    for timers in _read_scripts(files).values():
        interval = timers.get("interval", 1.0)
        timeout = timers.get("timeout", interval)
        between_failures = interval + timeout if skips_runs else interval
        times.append(interval + (timers.get("fall", 1.0) - 1) * between_failures + timeout)
    return max(times, default=0.0)


def read_longest_interval(files: Sequence[ConfigFile], names: Collection[str]) -> float:
    """Return the longest ``interval`` of the scripts with these names, or 0.0 if there is none."""
    intervals = [timers.get("interval", 1.0) for name, timers in _read_scripts(files).items() if name in names]
    return max(intervals, default=0.0)


def _time_slowest_script(files: Sequence[ConfigFile], count_keyword: str) -> float:
    scripts = _read_scripts(files).values()
    times = [timers.get("interval", 1.0) * timers.get(count_keyword, 1.0) for timers in scripts]
    return max(times, default=0.0)


def _read_scripts(files: Sequence[ConfigFile]) -> dict[str, dict[str, float]]:
    """Return the numeric settings of each ``vrrp_script``, by its name."""
    scripts: defaultdict[str, dict[str, float]] = defaultdict(dict)
    for statement in read(files).statements:
        if statement.outer_kind == "vrrp_script":
            timers = scripts[statement.outer_name]
            if NUMBER.fullmatch(statement.argument):
                timers[statement.keyword] = float(statement.argument)
    return dict(scripts)
