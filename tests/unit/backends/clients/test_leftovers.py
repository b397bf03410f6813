"""Containers are removed only if their owner is provably dead."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pytest_rmqha.backends.clients.run_owner import owner_is_alive, read_start_ticks

pytestmark = pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="owners are looked up in /proc")


@pytest.fixture
def owner() -> Iterator[subprocess.Popen[bytes]]:
    process = subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"])
    yield process
    process.kill()
    process.wait()


def labels(process_id: int, **overrides: str) -> dict[str, str]:
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    owner_labels = {
        "rmqha.run": "r",
        "rmqha.pid": str(process_id),
        "rmqha.host": socket.gethostname(),
        "rmqha.boot-id": boot,
    }
    return {
        **owner_labels,
        "rmqha.started": f"{time.time():.0f}",
        **{f"rmqha.{key}": value for key, value in overrides.items()},
    }


def test_run_of_a_live_owner_is_kept(owner: subprocess.Popen[bytes]) -> None:
    assert owner_is_alive(labels(owner.pid))
    assert owner_is_alive(labels(owner.pid, start=read_start_ticks(owner.pid)))
    assert owner_is_alive(labels(os.getpid()))


def test_run_of_a_dead_owner_may_be_removed(owner: subprocess.Popen[bytes]) -> None:
    owner_labels = labels(owner.pid, start=read_start_ticks(owner.pid))
    owner.kill()
    owner.wait()
    assert not owner_is_alive(owner_labels)


def test_zombie_owner_counts_as_dead(owner: subprocess.Popen[bytes]) -> None:
    owner_labels = labels(owner.pid)
    owner.kill()
    os.waitid(os.P_PID, owner.pid, os.WEXITED | os.WNOWAIT)
    assert not owner_is_alive(owner_labels)


def test_reused_pid_is_not_the_owner(owner: subprocess.Popen[bytes]) -> None:
    assert not owner_is_alive(labels(owner.pid, start=str(int(read_start_ticks(owner.pid)) - 1)))
    assert not owner_is_alive(labels(owner.pid, started=f"{time.time() - 3600:.0f}"))


def test_owner_from_an_earlier_boot_counts_as_dead() -> None:
    assert not owner_is_alive(labels(os.getpid(), **{"boot-id": "another"}))


def test_owner_in_an_unknown_state_counts_as_alive(owner: subprocess.Popen[bytes]) -> None:
    assert owner_is_alive(labels(owner.pid, host="elsewhere"))
    assert owner_is_alive(labels(owner.pid, pid=""))


def test_start_of_a_process_is_the_same_from_a_time_namespace():
    unshare = ["unshare", "--time", "--boottime=300", "--fork"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], capture_output=True).returncode:
        pytest.skip("time namespaces are unavailable")
    code = (
        f"from pytest_rmqha.backends.clients.run_owner import read_start_ticks; print(read_start_ticks({os.getpid()}))"
    )

    output = subprocess.check_output([*unshare, sys.executable, "-c", code], text=True)

    assert output.strip() == read_start_ticks(os.getpid())
