"""Runs the ``rmqha`` of another environment many times, without importing the package each time.

That environment's Python runs this file as a server, which imports everything once and forks for each command. The file
therefore needs only the standard library and the package. ``test_wheel.py`` starts the command as a user does.
"""

from __future__ import annotations

import contextlib
import gc
import json
import multiprocessing
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from importlib import import_module
from pathlib import Path
from typing import IO

from pytest_rmqha import cli
from pytest_rmqha.cli import index
from pytest_rmqha.deployment import shipped

PRELOADED = (
    *(f"cli.{name}" for name in ("launcher", "verification", "output.console")),
    *(f"plugin.{name}" for name in ("hooks", "collection.collecting", "lifecycle.stack_fixture")),
    "plugin.runtest.stage_fixture",
)
TIMEOUT = 180


class WarmCommand:
    """The connection to the server: one line of JSON for each command, and one for its result."""

    def __init__(self, server: subprocess.Popen[str]) -> None:
        self._server = server

    def run(self, words: Sequence[str], folder: Path) -> subprocess.CompletedProcess[str]:
        """Run a command line in a folder, which is also its home. ``stdout`` includes the standard error."""
        _send({"words": words, "folder": str(folder)}, self._server.stdin)
        result = json.loads(self._server.stdout.readline())
        return subprocess.CompletedProcess(words, result["exit_code"], stdout=result["output"])


@contextlib.contextmanager
def start_warm_command(programs: Path) -> Iterator[WarmCommand]:
    """Start the server with no other programs on its path, so that a command finds neither ``docker`` nor ``ssh``."""
    environment = {"PATH": str(programs), "DOCKER_HOST": "unix:///nonexistent/docker.sock"}
    command = [programs / "python", "-P", __file__]
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        yield WarmCommand(server)


def import_shipped_suites() -> list[str]:
    """Import the shipped scenarios, so that each later session finds them. Return the names of their modules."""
    folder = shipped.suites_folder()
    sys.path.insert(0, str(folder.parent))
    for file in sorted(folder.glob("*/test_*.py")):
        import_module(f"suites.{file.parent.name}.{file.stem}")
    sys.path.remove(str(folder.parent))
    return [name for name in sys.modules if name.partition(".")[0] == "suites"]


def _send(message: dict[str, object], stream: IO[str]) -> None:
    stream.write(json.dumps(message) + "\n")
    stream.flush()


def _serve() -> None:
    for name in PRELOADED:
        import_module(f"pytest_rmqha.{name}")
    for command in index.SUMMARIES:
        import_module(index.get_module_name(command))
    import_shipped_suites()
    gc.freeze()

    for line in sys.stdin:
        request = json.loads(line)
        with tempfile.TemporaryFile("w+") as output:
            arguments = (request["words"], request["folder"], output.fileno())
            process = multiprocessing.get_context("fork").Process(target=_run_command, args=arguments)
            process.start()
            process.join(TIMEOUT)
            process.kill()
            process.join()
            output.seek(0)
            _send({"exit_code": process.exitcode, "output": output.read()}, sys.stdout)


def _run_command(words: list[str], folder: str, output: int) -> None:
    from pytest_rmqha.cli import launcher
    from pytest_rmqha.cli.commands import verify

    os.dup2(output, sys.stdout.fileno())
    os.dup2(output, sys.stderr.fileno())
    os.chdir(folder)
    os.environ["HOME"] = folder
    verify._become_pytest = launcher.main
    sys.argv = words
    sys.exit(cli.main())


if __name__ == "__main__":
    _serve()
