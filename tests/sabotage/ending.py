"""A run in a process of its own that is ended softly: killed at once it would leave its whole stack behind."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from pytest_rmqha.backends.clients.deferred_signals import defer_signals

GRACE = 120.0


@dataclass(frozen=True)
class CommandResult:
    """The exit code and output of a command. ``gave_up`` says how it was stopped, unless it ended by itself."""

    code: int
    output: str
    gave_up: str = ""


def run_to_completion(
    command: Sequence[str], *, cwd: Path, output: Path, within: float, grace: float = GRACE
) -> CommandResult:
    """Run a command. After ``within`` seconds it gets SIGTERM, and ``grace`` seconds later SIGKILL.

    It has a session of its own, so that an interrupt at the keyboard reaches it once, from here. Its output goes to a
    file: children that outlive it and hold a pipe would keep us waiting.
    """
    gave_up = ""
    # With PYTHONPATH, a program of the installed wheel could import the checkout instead.
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    with output.open("wb") as output_file, defer_signals() as obey_signals:
        process = subprocess.Popen(
            command,
            cwd=cwd,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=output_file,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        try:
            obey_signals()
            process.wait(timeout=within)
        except subprocess.TimeoutExpired:
            gave_up = f"did not end within {within:g} s, {_end(process, grace)}"
        except BaseException:
            _end(process, grace)
            raise
    return CommandResult(process.returncode, output.read_text(errors="replace"), gave_up)


def _end(process: subprocess.Popen[bytes], grace: float) -> str:
    process.terminate()
    try:
        process.wait(timeout=grace)
    except subprocess.TimeoutExpired:
        process.kill()
        process.wait()
        return f"nor within {grace:g} s after SIGTERM, and was killed: look for what it left (rmqha clean)"
    return "and ended after SIGTERM"
