"""Starts workers on other machines, and cleans up there. Each has its own copy of this package and the user's files."""

from __future__ import annotations

import copy
import os
import re
import shlex
import signal
import threading
from collections.abc import Generator, Sequence
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import pytest_rmqha
from pytest_rmqha.deployment import shipped
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.plugin import pytest_internals
from pytest_rmqha.plugin.lifecycle.clean_stop import SIGNALS
from pytest_rmqha.results.runs.identity import DISTRIBUTION, our_version
from pytest_rmqha.settings.options import OPTIONS

TIMEOUT = 120.0
EXCEPTION_NAME = re.compile(r"^[\w.]+(Error|Failed): ")  # "pytest_rmqha.errors.ToolFailed: "

# Runs on a new worker: sends its version and the folders of its package, suites and work, then takes on variables.
INSPECT = """
import os
try:
    import pytest_rmqha
    from pytest_rmqha.deployment.shipped import suites_folder
    from pytest_rmqha.results.runs.identity import our_version
except ImportError as error:
    channel.send((f"no usable installation ({error})", []))
else:
    channel.send((our_version(), [pytest_rmqha.__path__[0], str(suites_folder().parent), os.getcwd()]))
    os.environ.update(channel.receive())
    import sys
    for name in [name for name in sys.modules if name.partition(".")[0] == "pytest_rmqha"]:
        del sys.modules[name]  # pytest warns about a plugin that is imported already
"""
# Runs on the machine of a dead worker: removes its folder and its stack.
CLEAN_UP = """
import shutil
from pytest_rmqha.backends.choice import remove_worker_stack
run, folder = channel.receive()
shutil.rmtree(folder, ignore_errors=True)
if run:
    remove_worker_stack(run)
"""


def is_remote(spec: Any) -> bool:
    """Return whether a worker may see other files than the controller."""
    return bool(not spec.popen or spec.chdir or spec.via)


def describe_error(error: object) -> str:
    """Return the last line of a remote traceback, without the exception's name."""
    text = str(error).strip() or "no answer"
    return EXCEPTION_NAME.sub("", text.splitlines()[-1])


class Launcher:
    """A plugin that gives remote workers the controller's command line and settings, with the paths of their machine.

    pytest-xdist would copy pytest into their folder with rsync, and reject every path that it has not copied.

    It starts the workers one by one. For each, it connects, calls ``pytest_xdist_newgateway``, reads the command line
    for the worker, and calls ``pytest_configure_node``.
    """

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._invocation = config.invocation_params
        self._unconnected_specs: list[Any] = []

    def pytest_xdist_setupnodes(self, specs: Sequence[Any]) -> None:
        pytest_internals.disable_xdist_rsync(self._config)
        self._unconnected_specs = list(specs)
        self._block_signals_for_next_ssh()

    def _block_signals_for_next_ssh(self) -> None:
        """Block signals while the next worker's ssh starts, so that it inherits the block.

        Otherwise Ctrl-C would end ssh too, before the worker has sent its evidence through it.
        """
        if self._unconnected_specs and self._unconnected_specs[0].ssh:
            signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)

    def pytest_xdist_newgateway(self, gateway: Any) -> None:
        """Check a remote worker's version, and pass it the arguments and settings through its environment."""
        signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)
        self._unconnected_specs = self._unconnected_specs[1:]
        if not is_remote(gateway.spec):
            return

        channel = gateway.remote_exec(INSPECT)
        version, remote_folders = channel.receive(TIMEOUT)
        if version != our_version():
            remedy = "install that version there, and name its interpreter with //python=PATH"
            what = f"{DISTRIBUTION} on worker {gateway.id}"
            raise pytest.UsageError(str(UserInputError(what, version, f"{our_version()}, as here", remedy)))

        channel.send(self._build_environment(remote_folders))
        channel.waitclose(TIMEOUT)
        # The worker has its arguments now. Hide ours from pytest-xdist until pytest_configure_node.
        self._config.invocation_params = replace(self._invocation, args=())

    def _build_environment(self, remote_folders: Sequence[str]) -> dict[str, str]:
        """Return a worker's variables. ``remote_folders`` are the folders that ``INSPECT`` has reported."""
        package, beside_suites, working_directory = remote_folders
        moved = {  # if two of these are the same folder here, the later one wins
            self._invocation.dir: working_directory,
            shipped.suites_folder().parent: beside_suites,
            Path(pytest_rmqha.__file__).parent: package,
        }
        variables = {}
        for option in OPTIONS:
            local_value = os.environ.get(option.environment, "")
            variables[option.environment] = translate(local_value, moved)

        words = shlex.split(os.environ.get("PYTEST_ADDOPTS", ""))
        words += [str(argument) for argument in self._invocation.args]
        variables["PYTEST_ADDOPTS"] = shlex.join(translate(word, moved) for word in words)
        return variables

    def pytest_configure_node(self) -> None:
        """Restore the command line, and prepare for the next worker."""
        self._config.invocation_params = self._invocation
        self._block_signals_for_next_ssh()

    @pytest.hookimpl(wrapper=True)
    def pytest_sessionstart(self) -> Generator[None, None, None]:
        """Report a worker that cannot be reached as a usage error."""
        import execnet

        try:
            return (yield)
        except (execnet.HostNotFound, EOFError, OSError) as error:
            if not self._unconnected_specs:
                raise
            spec = self._unconnected_specs[0]
            remedy = "check that ssh logs in without a prompt, and that //python= and //chdir= are right"
            got = f"no answer from {spec.ssh or spec}"
            refusal = UserInputError(f"worker {spec.id}", got, "a Python interpreter", remedy)
            raise pytest.UsageError(str(refusal)) from error
        finally:
            signal.pthread_sigmask(signal.SIG_UNBLOCK, SIGNALS)


def translate(word: str, moved: dict[Path, str]) -> str:
    """Rewrite the path in an argument for a worker. ``moved`` maps local folders to the worker's; the innermost wins.

    If /home/me is /srv there, ``--rmq-config=/home/me/conf`` becomes ``--rmq-config=/srv/conf``.
    """
    prefix = ""
    if "=" in word and not word.startswith("/"):
        prefix = word.partition("=")[0] + "="
    path = Path(word.removeprefix(prefix))

    for folder in sorted(moved, key=lambda folder: len(folder.parts), reverse=True):
        if path.is_relative_to(folder):
            return prefix + str(moved[folder] / path.relative_to(folder))
    return word


def clean_up(node: Any, run: str, folder: str) -> None:
    """Remove a dead worker's folder, and the stack of ``run`` if one is named, through a new gateway."""
    result: Future[None] = Future()

    def connect_and_remove() -> None:
        try:
            spec = copy.copy(node.gateway.spec)
            spec.id = None  # let execnet choose an unused one
            channel = node.nodemanager.group.makegateway(spec).remote_exec(CLEAN_UP)
            channel.send((run, folder))
            channel.waitclose()
            result.set_result(None)
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=connect_and_remove, daemon=True).start()
    result.result(TIMEOUT)  # the call hangs if the machine has gone
