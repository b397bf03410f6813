"""Decides, before any test is collected, whether a session is a scenario run and how many stacks fit the machine."""

from __future__ import annotations

import contextlib
import os
import platform
import re
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import get_backend
from pytest_rmqha.backends.protocol import MachineSize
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
    machine = None
    is_known = is_scenario_run(config, settings)
    if is_known:
        backend = get_backend(settings)
        with contextlib.suppress(UserInputError, HarnessError):  # collection reports it
            settings = backend.resolve_series(settings, backend.preview_topology(settings))
        machine = backend.measure_machine()

    cores, memory = find_resources(machine)
    config.stash[CAPACITY] = count_stacks(settings.version, cores, memory)
    return config.stash[CAPACITY] if is_known else None


def count_stacks(series: str, cores: int, memory: int | None) -> int:
    """Return how many stacks fit. ``memory`` is in bytes. RabbitMQ 3 needs two cores for a stack, and RabbitMQ 4 one."""
    by_cores = cores // 2 if series.startswith("3.") else cores
    return max(1, by_cores if memory is None else min(by_cores, int(memory / MEMORY_PER_STACK)))


def find_resources(machine: MachineSize | None) -> tuple[int, int | None]:
    """Return the cores and the available bytes of memory of the back end's machine, or else of this one."""
    if machine is not None and not _is_this_machine(machine):
        return machine.cores, machine.memory - MEMORY_OF_SYSTEM
    return _count_own_cores(), _read_memory("MemAvailable")


def _is_this_machine(machine: MachineSize) -> bool:
    return machine.kernel == platform.release() and machine.memory == _read_memory("MemTotal")


def _count_own_cores() -> int:
    if hasattr(os, "sched_getaffinity"):
        return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


def _read_memory(name: str) -> int | None:
    with contextlib.suppress(OSError):
        if found := re.search(rf"{name}:\s+(\d+) kB", Path("/proc/meminfo").read_text()):
            return int(found[1]) * 1024
    return None
