"""Gives a session of ``machine`` pytest-xdist workers that are forked from it before it starts.

A new interpreter would spend seconds on the imports that this process has already. A worker is still a child of its
controller, and speaks execnet on its standard streams. Remote workers, and those in ``test_wheel.py``, start as usual.
"""

from __future__ import annotations

import os
import re
import signal
import sys
import traceback
from collections.abc import Sequence
from typing import NoReturn

from execnet import gateway_io
from execnet.gateway_base import ExecModel, Popen2IO
from execnet.xspec import XSpec

WORKER_COUNT = re.compile(r"(?:^| )-n ?(\d+)")
"""Matches ``-n2`` and ``-n 2``."""


class ForkedWorker(Popen2IO):
    """The controller's end of the streams of a worker, in the form that execnet gives a process of its own."""

    def __init__(self, pid: int, to_worker: int, from_worker: int, execmodel: ExecModel) -> None:
        super().__init__(os.fdopen(to_worker, "wb"), os.fdopen(from_worker, "rb"), execmodel)
        self._pid = pid
        self._exit_code: int | None = None

    def wait(self) -> int | None:
        if self._exit_code is None:
            _, status = os.waitpid(self._pid, 0)
            self._exit_code = os.waitstatus_to_exitcode(status)
        return self._exit_code

    def kill(self) -> None:
        if self._exit_code is None:
            os.kill(self._pid, signal.SIGKILL)


def prepare_workers(arguments: Sequence[str]) -> None:
    """Fork as many workers as the arguments ask for, and make execnet take them. An unused one ends with its parent."""
    count = WORKER_COUNT.search(" ".join(arguments))
    waiting: list[tuple[int, int, int]] = []
    for _ in range(int(count[1]) if count else 0):
        waiting.append(_fork_worker(waiting))
    create_process = gateway_io.create_io

    def create_io(spec: XSpec, execmodel: ExecModel) -> Popen2IO:
        if waiting and spec.popen and not spec.python:
            return ForkedWorker(*waiting.pop(0), execmodel)
        return create_process(spec, execmodel)

    gateway_io.create_io = create_io


def _fork_worker(earlier_workers: Sequence[tuple[int, int, int]]) -> tuple[int, int, int]:
    """Return the process id of a new worker, and the descriptors that lead to it and from it."""
    worker_input, to_worker = os.pipe()
    from_worker, worker_output = os.pipe()
    pid = os.fork()
    if pid == 0:
        os.dup2(worker_input, 0)
        os.dup2(worker_output, 1)
        for descriptor in (worker_input, to_worker, from_worker, worker_output):
            os.close(descriptor)
        for _, to_earlier, from_earlier in earlier_workers:  # or those would not notice the end of the controller
            os.close(to_earlier)
            os.close(from_earlier)
        _serve()

    os.close(worker_input)
    os.close(worker_output)
    return pid, to_worker, from_worker


def _serve() -> NoReturn:
    """Do what execnet's command line for a worker does, and never return into the session's code."""
    sys.stdin = os.fdopen(0, closefd=False)
    try:
        if bootstrap_code := sys.stdin.readline():
            exec(eval(bootstrap_code), {"__name__": "__main__"})
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)
