"""How the sabotage tests end an inner run: by itself, after SIGTERM, and killed only when nothing else helps."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.sabotage.ending import CommandResult, run_to_completion
from tests.support.waits import WAIT_TIMEOUT, time_out_first_wait

# A handler would race with the program: if the signal arrives just before time.sleep(), Python runs it only afterwards.
TEARS_DOWN = """
import signal, sys
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
print("runs", flush=True)
if signal.sigtimedwait({signal.SIGTERM}, 120):
    print("torn down", flush=True)
    sys.exit(5)
"""
IGNORES_SIGTERM = """
import signal, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
print("runs", flush=True)
time.sleep(60)
"""


def run(program: str, place: Path, within: float, grace: float = 5) -> CommandResult:
    return run_to_completion(
        [sys.executable, "-S", "-c", program], cwd=place, output=place / "output.txt", within=within, grace=grace
    )


def test_run_that_finishes_in_time_is_not_signalled(tmp_path: Path) -> None:
    program = "import sys; print('out'); print('err', file=sys.stderr); sys.exit(3)"
    result = run(program, tmp_path, within=WAIT_TIMEOUT)
    assert (result.code, result.gave_up, sorted(result.output.split())) == (3, "", ["err", "out"])


def is_running(place: Path) -> bool:
    return "runs\n" in (place / "output.txt").read_text()


def test_slow_run_is_terminated_and_may_tear_down(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    time_out_first_wait(monkeypatch, lambda: is_running(tmp_path))
    result = run(TEARS_DOWN, tmp_path, within=3, grace=WAIT_TIMEOUT)
    assert result.gave_up == "did not end within 3 s, and ended after SIGTERM"
    assert (result.code, result.output) == (5, "runs\ntorn down\n")


def test_run_that_ignores_sigterm_is_killed_only_after_the_grace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = time_out_first_wait(monkeypatch, lambda: is_running(tmp_path))
    result = run(IGNORES_SIGTERM, tmp_path, within=3, grace=0.5)
    assert limits == [3, 0.5, None]
    assert "nor within 0.5 s after SIGTERM, and was killed" in result.gave_up
    assert result.code < 0


def test_surviving_children_do_not_block_the_caller(tmp_path: Path) -> None:
    program = "import subprocess; print(subprocess.Popen(['sleep', '600']).pid)"
    child = int(run(program, tmp_path, within=WAIT_TIMEOUT).output)
    os.kill(child, signal.SIGKILL)  # it is still there


def test_interrupt_also_ends_the_inner_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    waits = subprocess.Popen.wait
    timeouts: list[float | None] = []

    def interrupted(process: subprocess.Popen[bytes], timeout: float | None = None) -> int:
        timeouts.append(timeout)
        if len(timeouts) == 1:
            raise KeyboardInterrupt
        return waits(process, timeout)

    monkeypatch.setattr(subprocess.Popen, "wait", interrupted)
    with pytest.raises(KeyboardInterrupt):
        run("import time; time.sleep(60)", tmp_path, within=20)
    assert len(timeouts) >= 2
