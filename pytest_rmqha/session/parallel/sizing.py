"""Decides, before any test is collected, whether a session is a scenario run and how many stacks the engine can carry."""

from __future__ import annotations

import contextlib
import os
import platform
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers.adapters import endpoint
from pytest_rmqha.backends.containers.adapters.engine import ENGINE_ERRORS
from pytest_rmqha.config.source import shipped
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.runs.settings import Settings

MEMORY_PER_STACK = 1.5 * 2**30
MEMORY_OF_SYSTEM = 2**30
"""What another machine is assumed to need for itself. Docker reports only its total memory."""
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
    info: Mapping[str, Any] = {}
    if is_known := is_scenario_run(config, settings):
        with contextlib.suppress(UserInputError, HarnessError):  # collection reports it
            topology = from_settings.declared_topology(settings, with_docker=False)
            settings = from_settings.resolve_series(settings, topology)
        with contextlib.suppress(UserInputError, HarnessError, *ENGINE_ERRORS):  # so does the start of the stack
            info = endpoint.connect(10).info()
    config.stash[CAPACITY] = count_stacks(settings.version, *find_resources(info))
    return config.stash[CAPACITY] if is_known else None


def count_stacks(series: str, cores: int, memory: int | None) -> int:
    """Return how many stacks fit. ``memory`` is in bytes. RabbitMQ 3 needs two cores for a stack, and RabbitMQ 4 one."""
    by_cores = cores // 2 if series.startswith("3.") else cores
    return max(1, by_cores if memory is None else min(by_cores, int(memory / MEMORY_PER_STACK)))


def find_resources(info: Mapping[str, Any]) -> tuple[int, int | None]:
    """Return the cores and the available bytes of memory of the engine with this ``docker info``, or else of this machine."""
    cores, memory = info.get("NCPU"), info.get("MemTotal")
    if cores and memory and (info.get("KernelVersion"), memory) != (platform.release(), _read_memory("MemTotal")):
        return cores, memory - MEMORY_OF_SYSTEM
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return cores, _read_memory("MemAvailable")


def _read_memory(name: str) -> int | None:
    with contextlib.suppress(OSError):
        if found := re.search(rf"{name}:\s+(\d+) kB", Path("/proc/meminfo").read_text()):
            return int(found[1]) * 1024
    return None
