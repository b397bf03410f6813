"""Computes how long keepalived needs before a recovered balancer can take a VIP again."""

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
    scripts: defaultdict[str, dict[str, float]] = defaultdict(dict)
    for statement in parse_statements(read(files).lines):
        if not NUMBER.fullmatch(statement.argument):
            continue
        if statement.keyword == "vrrp_startup_delay":
            startup_delay = float(statement.argument)
        elif statement.outer_kind == "vrrp_script":
            scripts[statement.outer_name][statement.keyword] = float(statement.argument)

    rise_times = [timers.get("interval", 1.0) * timers.get("rise", 1.0) for timers in scripts.values()]
    return startup_delay + max(rise_times, default=0.0)
