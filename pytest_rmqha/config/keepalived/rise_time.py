"""Computes how long keepalived needs to notice that a balancer has recovered, or that it has failed."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from pytest_rmqha.config.keepalived.parser import parse_statements, read
from pytest_rmqha.config.source.config_file import ConfigFile

NUMBER = re.compile(r"\d+(?:\.\d+)?")  # "10" or "0.5"


def read_rise_time(files: Sequence[ConfigFile]) -> float:
    """Return the seconds that the start-up delay and the slowest check of a balancer take together."""
    startup_delay = 0.0
    for statement in parse_statements(read(files).lines):
        if statement.keyword == "vrrp_startup_delay" and NUMBER.fullmatch(statement.argument):
            startup_delay = float(statement.argument)
    return startup_delay + _time_slowest_script(files, "rise")


def read_fall_time(files: Sequence[ConfigFile]) -> float:
    """Return the seconds after which the slowest check of a balancer has failed often enough."""
    return _time_slowest_script(files, "fall")


def _time_slowest_script(files: Sequence[ConfigFile], count_keyword: str) -> float:
    scripts: defaultdict[str, dict[str, float]] = defaultdict(dict)
    for statement in parse_statements(read(files).lines):
        if statement.outer_kind == "vrrp_script":
            timers = scripts[statement.outer_name]
            if NUMBER.fullmatch(statement.argument):
                timers[statement.keyword] = float(statement.argument)

    times = [timers.get("interval", 1.0) * timers.get(count_keyword, 1.0) for timers in scripts.values()]
    return max(times, default=0.0)
