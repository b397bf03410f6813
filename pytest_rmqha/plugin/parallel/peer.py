"""The controller's view of one worker: what it has reported, and how to stop it and clean up after it."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import Any, NoReturn

import pytest

from pytest_rmqha.backends.choice import remove_worker_stack
from pytest_rmqha.base.masking.known import clean, learn
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin.parallel import remote
from pytest_rmqha.plugin.parallel.messages import ALLURE, RESULTS, WorkerMessage
from pytest_rmqha.report.allure import files as allure_files
from pytest_rmqha.results.migrations.chain import parse_manifest
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.results.runs import mirror
from pytest_rmqha.results.runs.manifest import read_manifest
from pytest_rmqha.results.runs.records import Run

STOP_TIMEOUT = 120.0
"""The seconds that interrupted workers have to save their evidence and remove their stacks."""
WORKERS_FOLDER = "workers"


class Peer:
    """A worker as the controller sees it. Its messages are received in a thread of execnet.

    ``node`` is pytest-xdist's handle of the worker, and ``index`` the number of its shard.
    """

    def __init__(self, node: Any, index: int, run: Run, allure_folder: str | None) -> None:
        self.node = node
        self.index = index
        self.id = str(node.gateway.id)
        spec = node.gateway.spec
        self.name = f"worker {self.id}"
        if spec.ssh:
            host = spec.ssh.split()[-1]
            self.name += f" ({host})"
        self.is_remote = remote.is_remote(spec)
        self.run_name = f"{run.name}-w{index}"
        self.folder = run.folder / WORKERS_FOLDER / str(index)
        self.folder_on_worker = f".rmqha-{self.run_name}" if self.is_remote else str(self.folder)

        self.initial_manifest: Manifest | None = None  # sent before the first test, if it has collected scenarios
        self.exit_status: int | None = None  # stays None if it dies
        self.interrupt_reason = ""
        self.status_line = ""  # empty while it is idle
        self.seconds_left = 0.0
        self.has_stack = False
        self.problems: list[str] = []  # the ways in which its evidence is incomplete

        folders = {RESULTS: self.folder}
        foreign_files: set[Path] = set()
        if allure_folder:
            folders[ALLURE] = Path(allure_folder).absolute()
            foreign_files = allure_files.list_foreign(folders[ALLURE])
        self._receiver = mirror.Receiver(folders, spared=foreign_files)
        self.channel = node.gateway.newchannel()
        self.channel.setcallback(self._receive)

    def _receive(self, message: tuple[Any, ...]) -> None:
        try:
            match message:
                case WorkerMessage.MANIFEST, text:
                    self.initial_manifest = parse_manifest(json.loads(text))
                case WorkerMessage.SECRETS, values:
                    learn(values)
                case WorkerMessage.STATUS, line, left:
                    self.status_line = line
                    self.seconds_left = left
                case (WorkerMessage.STACK,):
                    self.has_stack = True
                case WorkerMessage.FILE, name, offset, content:
                    self._receiver.apply(name, offset, content)
                case WorkerMessage.END, status, reason:
                    self.exit_status = status
                    self.interrupt_reason = reason
                    self._clear_status()
        except Exception as error:  # execnet would close the channel, and the worker could not be stopped
            if not self.problems:
                self.problems = [f"the evidence of {self.name} is incomplete: {error}"]

    def read_manifest(self) -> Manifest | None:
        """Return the worker's results so far."""
        try:
            return read_manifest(self.folder, asked_by=self.name, with_ledgers=False)
        except UserInputError:
            return self.initial_manifest

    def stop(self, reason: str) -> None:
        """Interrupt the worker as SIGTERM would: it removes its stack and keeps its evidence."""
        with contextlib.suppress(OSError):
            self.channel.send(reason)

    def await_end(self, timeout: float) -> None:
        self.node.shutdown()
        with contextlib.suppress(Exception):
            self.node.channel.waitclose(timeout)

    def raise_start_error(self, error: object = None) -> NoReturn:
        """Raise UsageError with the reason why the worker has no scenarios."""
        if error:
            problem = remote.describe_error(error)
        else:
            self.await_end(STOP_TIMEOUT)  # it reports its collection before its usage error
            usage_errors = getattr(self.node, "workeroutput", {}).get("usage_error")
            problem = "; ".join(usage_errors) if usage_errors else "no scenarios"
        raise pytest.UsageError(clean(f"{self.name} could not start: {problem}"))

    def remove_stack(self) -> None:
        """Remove what a dead worker has left: its status line, its stack and, on another machine, its folder."""
        self._clear_status()
        if self.is_remote:
            remote.clean_up(self.node, self.run_name if self.has_stack else "", self.folder_on_worker)
        elif self.has_stack:
            remove_worker_stack(self.run_name)

    def _clear_status(self) -> None:
        self.status_line = ""
        self.seconds_left = 0.0
