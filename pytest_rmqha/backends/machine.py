"""Reads the state of the machine that runs the stack, which need not be that of this process."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import Protocol

from pytest_rmqha.base.clock import RemoteClock

CORE_LINE = re.compile(r"^cpu\d", re.MULTILINE)  # "cpu0 4705 356 584 ..." in /proc/stat


class Machine(Protocol):
    @property
    def clock(self) -> RemoteClock: ...
    def read_proc(self, name: str) -> str: ...


_machine: Machine | None = None
_waiting: list[Callable[[], None]] = []


def use(machine: Machine | None) -> None:
    """Read from this machine from now on. A process has one stack at a time."""
    global _machine  # noqa: PLW0603
    _machine = machine
    while machine is not None and _waiting:
        action = _waiting.pop()
        action()


def defer_until_readable(action: Callable[[], None]) -> None:
    """If there is no stack yet, call ``action`` as soon as there is one."""
    if _machine is None:
        _waiting.append(action)


def get_clock() -> RemoteClock:
    return RemoteClock() if _machine is None else _machine.clock


def read_proc(name: str) -> str:
    """Return a file of /proc that describes the whole machine, or an empty string if it cannot be read."""
    return "" if _machine is None else _machine.read_proc(name)


def count_cores() -> int:
    """Return the number of cores of the stack's machine, or else of this one."""
    cores = len(CORE_LINE.findall(read_proc("stat")))
    return cores or os.cpu_count() or 1
