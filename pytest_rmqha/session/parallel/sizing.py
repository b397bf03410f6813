"""Decides, before any test is collected, whether a session is a scenario run and how many stacks this machine can carry."""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path

import pytest

from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.runs.settings import Settings
from pytest_rmqha.stack import from_settings

MEMORY_PER_STACK = 1.5 * 2**30
CAPACITY: pytest.StashKey[int] = pytest.StashKey()
"""The number of stacks that ``-n auto`` allows. Any further worker stays idle."""


def is_scenario_run(config: pytest.Config, settings: Settings) -> bool:
    """Return whether the command names the shipped suites, or has a setting of this plugin as an option or an ini key."""
    paths = ((config.invocation_params.dir / word.partition("::")[0]).resolve() for word in config.args)
    suites = shipped.suites_folder().resolve()
    return bool({"option", "ini"} & set(settings.sources.values())) or any(p.is_relative_to(suites) for p in paths)


def choose_workers(config: pytest.Config, settings: Settings) -> int | None:
    """Return the number of workers for ``-n auto``, or None to leave it to pytest-xdist."""
    if os.environ.get("PYTEST_XDIST_AUTO_NUM_WORKERS"):
        return None
    if is_known := is_scenario_run(config, settings):
        with contextlib.suppress(UserInputError, HarnessError):  # collection reports it
            topology = from_settings.declared_topology(settings, with_docker=False)
            settings = from_settings.resolve_series(settings, topology)
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    config.stash[CAPACITY] = count_stacks(settings.version, cores, _read_available_memory())
    return config.stash[CAPACITY] if is_known else None


def count_stacks(series: str, cores: int, memory: int | None) -> int:
    """Return how many stacks fit. ``memory`` is in bytes. RabbitMQ 3 needs two cores for a stack, and RabbitMQ 4 one."""
    by_cores = cores // 2 if series.startswith("3.") else cores
    return max(1, by_cores if memory is None else min(by_cores, int(memory / MEMORY_PER_STACK)))


def _read_available_memory() -> int | None:
    with contextlib.suppress(OSError):
        if found := re.search(r"MemAvailable:\s+(\d+) kB", Path("/proc/meminfo").read_text()):
            return int(found[1]) * 1024
    return None
