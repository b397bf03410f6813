"""Waits for conditions instead of fixed times, so that tests also pass on a busy machine."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Callable

import pytest

WAIT_TIMEOUT = 60
"""Seconds before a wait fails. It is generous, because a busy machine can delay a thread or process for seconds."""


def wait_until(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.002)


def time_out_first_wait(patch: pytest.MonkeyPatch, condition: Callable[[], object]) -> list[float | None]:
    """Make the first ``Popen.wait`` time out as soon as the condition holds, regardless of the clock.

    Return a list that receives the timeout of each call.
    """
    real_wait = subprocess.Popen.wait
    timeouts: list[float | None] = []

    def wait(process: subprocess.Popen[bytes], timeout: float | None = None) -> int:
        timeouts.append(timeout)
        if len(timeouts) > 1:
            return real_wait(process, timeout)
        wait_until(condition, "the process to reach the expected state")
        raise subprocess.TimeoutExpired(process.args, timeout or 0)

    patch.setattr(subprocess.Popen, "wait", wait)
    return timeouts
