"""Reads the state of the machine that runs the stack. With Docker Desktop or a remote engine, that is not pytest's."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable

from pytest_rmqha.adapters.engine import ENGINE_ERRORS, Engine
from pytest_rmqha.adapters.hosts import SWITCH
from pytest_rmqha.clock import RemoteClock
from pytest_rmqha.errors import ToolFailed

_engine: Engine | None = None
_waiting: list[Callable[[], None]] = []


def use_engine(engine: Engine | None) -> None:
    """Read through this run's switch from now on. A process has one stack at a time."""
    global _engine  # noqa: PLW0603
    _engine = engine
    while engine is not None and _waiting:
        _waiting.pop()()


def defer_until_readable(action: Callable[[], None]) -> None:
    """If there is no stack yet, call ``action`` as soon as there is one."""
    if _engine is None:
        _waiting.append(action)


def get_clock() -> RemoteClock:
    return RemoteClock() if _engine is None else _engine.clock


def read_proc(name: str) -> str:
    """Return a file of /proc that describes the whole machine, or an empty string if it cannot be read."""
    with contextlib.suppress(ToolFailed, *ENGINE_ERRORS):
        return "" if _engine is None else _engine.exec_often(SWITCH, "cat", f"/proc/{name}").out
    return ""


def count_cores() -> int:
    return len(re.findall(r"^cpu\d", read_proc("stat"), re.MULTILINE)) or os.cpu_count() or 1
