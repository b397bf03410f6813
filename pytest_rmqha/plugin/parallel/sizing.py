"""Decides, before any test is collected, whether a session is a scenario run and how many stacks fit the machine."""

from __future__ import annotations

import contextlib
import os
import platform
import threading
from pathlib import Path

import pytest

from pytest_rmqha.backends.choice import get_backend, is_disposable
from pytest_rmqha.backends.protocol import MachineSize
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import HarnessError, UserInputError
from pytest_rmqha.model import releases
from pytest_rmqha.settings.settings import FROM_INI, FROM_OPTION, Settings

MEMORY_PER_STACK = 1.5 * 2**30
MEMORY_OF_SYSTEM = 2**30
"""What another machine is assumed to need for itself. Docker reports only its total memory."""
ADVISED_CORES_PER_STACK = 2
"""With fewer, booting brokers can starve the machine, which leaves missed time limits undecided."""
PLAN_TIMEOUT = 1.0
"""The seconds for which a plan waits for the engine."""
CAPACITY: pytest.StashKey[int] = pytest.StashKey()
"""The number of stacks that ``-n auto`` allows. Any further worker stays idle."""


def is_scenario_run(config: pytest.Config, settings: Settings) -> bool:
    """Return whether the command names the shipped suites, or has a setting of this plugin as an option or ini key."""
    if any(source in (FROM_OPTION, FROM_INI) for source in settings.sources.values()):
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


def accepts_workers(config: pytest.Config, settings: Settings) -> bool:
    """Return whether ``-n`` may be added to this command. ``beginning`` and ``controller`` do the refusing."""
    needs_one_cluster = not is_disposable(settings) or settings.upgrade_first
    needs_serial_run = settings.shard or settings.resume or settings.reuse or settings.keep != "never"
    has_named_workers = config.getoption("tx", None) and not config.getoption("numprocesses", None)
    return not (needs_one_cluster or needs_serial_run or has_named_workers)


def count_advisable_stacks(settings: Settings) -> int:
    """Return how many stacks the engine carries without starving, or 1 unless it answers at once."""
    machine = _measure_machine_quickly(settings)
    if machine is None:
        return 1
    cores, memory = find_resources(machine)
    by_cores = max(1, cores // ADVISED_CORES_PER_STACK)
    return min(by_cores, count_stacks(settings.version, cores, memory))


def _measure_machine_quickly(settings: Settings) -> MachineSize | None:
    """Ask in a thread that can be abandoned, because the client's time-out covers neither DNS nor SSH."""
    backend = get_backend(settings)
    answers: list[MachineSize | None] = []

    def measure() -> None:
        with contextlib.suppress(Exception):  # a plan needs no engine, whatever is wrong with it
            answers.append(backend.measure_machine())

    thread = threading.Thread(target=measure, daemon=True)
    thread.start()
    thread.join(PLAN_TIMEOUT)
    return answers[0] if answers else None


def count_stacks(series: str, cores: int, memory: int | None) -> int:
    """Return how many stacks fit, but at least one. ``memory`` is in bytes."""
    cores_per_stack = 2 if releases.FASTER_BOOT.is_missing_from(series) else 1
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
