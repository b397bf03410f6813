"""Waiting for facts, however busy the machine is. Import it as ``tests.support.waits``."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable

import pytest

WAIT_TIMEOUT = 60
"""Seconds that only a failure takes: what is waited for comes by itself, but a thread or a new interpreter may be kept
waiting for seconds where other programs use every core."""


def wait_until(true: Callable[[], object], what: str) -> None:
    end = time.monotonic() + WAIT_TIMEOUT
    while not true():
        assert time.monotonic() < end, f"waited in vain for {what}"
        time.sleep(0.002)


def time_out_first_wait(patch: pytest.MonkeyPatch, true: Callable[[], object]) -> list[float | None]:
    """The first wait for a process runs out when this is so, and not by the clock: it has got there by then. What is returned
    is the limit of each wait.
    """
    waits = subprocess.Popen.wait
    limits: list[float | None] = []

    def wait(process: subprocess.Popen[bytes], timeout: float | None = None) -> int:
        limits.append(timeout)
        if len(limits) > 1:
            return waits(process, timeout)
        wait_until(true, "the process to get there")
        raise subprocess.TimeoutExpired(process.args, timeout or 0)

    patch.setattr(subprocess.Popen, "wait", wait)
    return limits
