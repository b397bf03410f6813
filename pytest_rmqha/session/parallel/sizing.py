"""Decides, before any test is collected, whether a session is a scenario run and how many stacks fit the machine."""

from __future__ import annotations

import contextlib
import os
import platform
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
    """Return whether the command names the shipped suites, or has a setting of this plugin as an option or ini key."""
    if any(source in ("option", "ini") for source in settings.sources.values()):
        return True
    suites = shipped.suites_folder().resolve()
    paths = (config.invocation_params.dir / word.partition("::")[0] for word in config.args)
    return any(path.resolve().is_relative_to(suites) for path in paths)


def choose_workers(config: pytest.Config, settings: Settings) -> int | None:
    """Return the number of workers for ``-n auto``, or None to leave it to pytest-xdist."""
    if os.environ.get("PYTEST_XDIST_AUTO_NUM_WORKERS"):
        return None
    machine = None
    expects_scenarios = is_scenario_run(config, settings)
    if expects_scenarios:
        backend = get_backend(settings)
        with contextlib.suppress(UserInputError, HarnessError):  # collection reports it
            settings = backend.resolve_series(settings, backend.preview_topology(settings))
        machine = backend.measure_machine()

    cores, memory = find_resources(machine)
    config.stash[CAPACITY] = count_stacks(settings.version, cores, memory)
    return config.stash[CAPACITY] if expects_scenarios else None


def count_stacks(series: str, cores: int, memory: int | None) -> int:
    """Return how many stacks fit, but at least one. ``memory`` is in bytes."""
    cores_per_stack = 2 if series.startswith("3.") else 1
    stacks = cores // cores_per_stack
    if memory is not None:
        stacks = min(stacks, int(memory / MEMORY_PER_STACK))
    return max(1, stacks)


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
    """Return the bytes of a line of /proc/meminfo, such as "MemTotal:  8048572 kB"."""
    with contextlib.suppress(OSError):
        for line in Path("/proc/meminfo").read_text().splitlines():
            if line.startswith(f"{name}:"):
                return int(line.split()[1]) * 1024
    return None
