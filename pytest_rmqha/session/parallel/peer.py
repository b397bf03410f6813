"""A worker as the controller sees it: what it has reported, and how to stop it and to clean up after it."""

from __future__ import annotations

import contextlib
import json
from pathlib import Path
from typing import Any

from pytest_rmqha.adapters import leftovers
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.masking.known import learn
from pytest_rmqha.results.model import Manifest
from pytest_rmqha.runs import mirror
from pytest_rmqha.runs.manifest import parse_manifest, read_manifest
from pytest_rmqha.runs.records import Run
from pytest_rmqha.session.parallel import remote
from pytest_rmqha.session.parallel.worker import ALLURE, RESULTS

WORKERS = "workers"


class Peer:
    """The ``on_`` methods receive the worker's messages, in a thread of execnet.

    ``announced`` is its manifest before the first test, if it has collected scenarios. ``status`` stays None if it dies.
    ``problems`` are the ways in which its evidence is incomplete.
    """

    def __init__(self, node: Any, index: int, run: Run, allure_folder: str | None) -> None:
        self.node, self.index, self.id = node, index, str(node.gateway.id)
        spec = node.gateway.spec
        self.name = f"worker {self.id}" + (f" ({spec.ssh.split()[-1]})" if spec.ssh else "")
        self.is_remote = remote.is_remote(spec)
        self.run, self.folder = f"{run.name}-w{index}", run.folder / WORKERS / str(index)
        self.own_folder = f".rmqha-{self.run}" if self.is_remote else str(self.folder)
        self.announced: Manifest | None = None
        self.status: int | None = None
        self.reason, self.line, self.left, self.has_stack = "", "", 0.0, False
        self.problems: list[str] = []
        folders = {RESULTS: self.folder} | ({ALLURE: Path(allure_folder).absolute()} if allure_folder else {})
        self._receiver = mirror.Receiver(folders)
        self.channel = node.gateway.newchannel()
        self.channel.setcallback(self._receive)

    def _receive(self, message: tuple[Any, ...]) -> None:
        try:
            getattr(self, f"on_{message[0]}")(*message[1:])
        except Exception as error:  # execnet would close the channel, and the worker could not be stopped
            self.problems = self.problems or [f"the evidence of {self.name} is incomplete: {error}"]

    def on_manifest(self, text: str) -> None:
        self.announced = parse_manifest(json.loads(text))

    def on_secrets(self, values: list[str]) -> None:
        learn(values)

    def on_status(self, line: str, left: float) -> None:
        self.line, self.left = line, left

    def on_stack(self) -> None:
        self.has_stack = True

    def on_file(self, name: str, offset: int, content: bytes | None) -> None:
        self._receiver.apply(name, offset, content)

    def on_end(self, status: int, reason: str) -> None:
        self.status, self.reason, self.line, self.left = status, reason, "", 0.0

    def read_manifest(self) -> Manifest | None:
        """Return the worker's results so far."""
        try:
            return read_manifest(self.folder, asked_by=self.name, with_ledgers=False)
        except UserInputError:
            return self.announced

    def stop(self, reason: str) -> None:
        """Interrupt the worker as SIGTERM would: it removes its stack and keeps its evidence."""
        with contextlib.suppress(OSError):
            self.channel.send(reason)

    def remove_stack(self) -> str:
        """Remove what a dead worker has left. Return a warning if that fails."""
        self.line, self.left = "", 0.0
        try:
            if self.is_remote:
                remote.clean_up(self.node, self.run if self.has_stack else "", self.own_folder)
            elif self.has_stack:
                leftovers.take_down(self.run)
        except Exception as error:
            problem = remote.describe_error(error)
            return f"the stack of {self.name} could not be removed ({problem}); run rmqha clean on its machine"
        return ""
