"""``rmqha up`` checks the user's files first, and leaves a steady stack or nothing, even after SIGTERM."""

from __future__ import annotations

import argparse
import os
import signal
from pathlib import Path
from typing import Any

import pytest

from pytest_rmqha.backends.containers import backend as from_settings
from pytest_rmqha.backends.containers import kept
from pytest_rmqha.backends.containers import stack as container_stack
from pytest_rmqha.base.waiting import await_match, seconds
from pytest_rmqha.cli.commands import up
from pytest_rmqha.execution import lifecycle
from pytest_rmqha.model.findings.finding import WARNING, Finding


class Stack:
    start = container_stack.Stack.start
    keep = container_stack.Stack.keep

    def __init__(self, strikes: bool) -> None:
        self.strikes, self.operations = strikes, list[str]()
        self.disposable = self
        self.notes = list[object]()
        self.missing_parts = list[object]()
        self.tested = argparse.Namespace(configuration=None)

    def up(self) -> None:
        self.operations.append("up")
        if self.strikes:
            os.kill(os.getpid(), signal.SIGTERM)
            await_match(lambda: False, bool, what="the brokers", within=seconds(5))

    def run_preflight(self, *_: object) -> list[Finding]:
        self.operations.append("checked")
        return [Finding("/srv/mq/haproxy.cfg", 0, WARNING, "a short timeout")]

    def mark_as_kept(self, *_: object) -> list[str]:
        self.operations.append("kept")
        return ["get in so"]

    def keep_files(self) -> None:
        pass

    def enter_variant(self, _name: None) -> None:
        pass

    def down(self) -> None:
        self.operations.append("down")


def run_up(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, *, strikes: bool) -> tuple[Stack, Any]:
    """Run the command. Return the stack, and the exit code or the exception."""
    stack = Stack(strikes)
    monkeypatch.setattr(from_settings, "make_stack", lambda *_: stack)
    monkeypatch.setattr(container_stack, "check_running_version", lambda *_: stack.operations.append("version"))
    monkeypatch.setattr(container_stack, "list_host_risks", lambda _files: [])
    monkeypatch.setattr(container_stack, "list_variable_gaps", lambda _files: [])
    monkeypatch.setattr(lifecycle, "load_configuration", lambda *_: argparse.Namespace(own=Path("/srv/mq")))
    for name in ("read_topology", "validate_files", "validate_machine"):
        monkeypatch.setattr(from_settings, name, lambda *_, **__: object())
    monkeypatch.setattr(from_settings, "resolve_series", lambda settings, _topology: settings)
    monkeypatch.setattr(kept, "keep", stack.mark_as_kept)
    monkeypatch.chdir(tmp_path)
    try:
        return stack, up.run_up(argparse.Namespace(path=None))
    except KeyboardInterrupt as interrupt:
        return stack, interrupt


def test_own_files_are_checked_and_the_stack_stays(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    stack, code = run_up(monkeypatch, tmp_path, strikes=False)
    assert (code, stack.operations) == (0, ["checked", "up", "version", "kept"])
    assert "preflight: haproxy.cfg: warning: a short timeout" in capsys.readouterr().out


def test_a_sigterm_in_the_bring_up_leaves_nothing(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    before = signal.getsignal(signal.SIGTERM)
    stack, ended = run_up(monkeypatch, tmp_path, strikes=True)
    assert isinstance(ended, KeyboardInterrupt)
    assert stack.operations == ["checked", "up", "down"]
    assert signal.getsignal(signal.SIGTERM) == before
