"""Undoes inherited shell settings that disturb the tests, and distributes the tests among xdist workers."""

from __future__ import annotations

import contextlib
import fcntl
import gc
import os
import signal
import sys
from collections.abc import Generator
from typing import Any

import pytest

# Some tests send SIGINT, which the background jobs of a shell ignore.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# Without bytecode, each of several hundred pytest subprocesses would compile the plugin again.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

# With Python's default of 700 allocations, garbage collection takes a tenth of the time.
gc.set_threshold(50_000)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Any, Any]:
    """Let one worker compile a test file while the others wait. In a fresh clone, each would spend ten seconds."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        with contextlib.suppress(OSError):  # NFS refuses this lock
            fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def pytest_collection_finish() -> None:
    """Keep the modules and the collected tests out of all later garbage collections."""
    gc.freeze()


@pytest.hookimpl(optionalhook=True, wrapper=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> Generator[None, int, int]:
    """Add a worker if slow tests may run, because those that wait for timers would leave a core idle."""
    cores = yield
    return cores if config.getoption("markexpr") == "not slow" else cores + 1


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> Any:
    """Schedule unit tests by file, because most of them take less time to run than to schedule."""
    if config.getoption("dist") != "loadgroup":
        return None
    from xdist.scheduler import LoadGroupScheduling

    class UnitsByFile(LoadGroupScheduling):
        def _split_scope(self, nodeid: str) -> str:
            scope = super()._split_scope(nodeid)
            has_group = scope != nodeid
            if nodeid.startswith("tests/unit/") and not has_group:
                return nodeid.partition("::")[0]
            return scope

    return UnitsByFile(config, log)
