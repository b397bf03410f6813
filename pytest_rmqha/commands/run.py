"""``rmqha run`` runs pytest in a container beside the stack."""

from __future__ import annotations

import argparse
import os
import secrets
import shutil
import signal
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

import pytest_rmqha
from pytest_rmqha.adapters import endpoint, engine_check, leftovers
from pytest_rmqha.images.store import ensure, find_missing
from pytest_rmqha.runner.container import SIGNAL_EXIT_BASE, Job, Runner, find_engine_socket
from pytest_rmqha.runner.image import plugin_metadata, runner_spec
from pytest_rmqha.runner.transfer import plan_transfer
from pytest_rmqha.runs.folder import refuse_unwritable

OWN, SITE = "/opt/rmqha/own", "/opt/rmqha/site"
ENGINE_TIMEOUT = 60.0  # seconds per call to the engine


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser(
        "run",
        description="Run pytest in a container on the engine. The project folder and the files named in the "
        "arguments are copied in under the same paths, and the reports are copied out. Before --, the options of "
        "'rmqha verify', such as --deployment, are accepted too.",
    )
    parser.add_argument(
        "--engine-socket",
        metavar="PATH",
        help="path of the engine's socket on the engine's host (default: the local socket in use, or /var/run/docker.sock)",
    )
    parser.add_argument("--registry", default=os.environ.get("RMQ_REGISTRY"), help="registry for the base image")
    parser.add_argument("pytest_arguments", nargs=argparse.REMAINDER, metavar="[--] PYTEST-ARGUMENTS")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Return pytest's exit code, or 128 plus the number of a signal that arrived early or twice."""
    pytest_arguments = list(arguments.pytest_arguments)
    if pytest_arguments[:1] == ["--"]:
        del pytest_arguments[0]
    pytest_arguments[:0] = getattr(arguments, "settings", ())
    cwd = Path.cwd()
    transfer = plan_transfer(pytest_arguments, os.environ, cwd)
    refuse_unwritable(transfer.reports)
    client = engine_check.client(ENGINE_TIMEOUT)
    _log(endpoint.describe())
    socket = arguments.engine_socket or find_engine_socket(client.info(), engine_check.engine_address())
    leftovers.sweep(_log)
    spec = runner_spec()
    if find_missing([spec]):
        ensure([spec], registry=arguments.registry, say=_log)
    package = Path(pytest_rmqha.__file__).parent.parent
    size = shutil.get_terminal_size()
    job = Job(
        name=f"rmqha-runner-{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}",
        image=spec.tag,
        arguments=pytest_arguments,
        start=transfer.start,
        files=transfer.files,
        links=transfer.links,
        generated=plugin_metadata(OWN),
        outputs=transfer.outputs,
        environment={**transfer.environment, "PYTHONPATH": f"{package}:{OWN}:{SITE}"},
        socket=socket,
        size=(size.columns, size.lines) if sys.stdout.isatty() else None,
    )
    try:
        return Runner(client, job, _log, _make_writer(1), _make_writer(2)).run()
    except KeyboardInterrupt as interrupt:
        name = str(interrupt)
        return SIGNAL_EXIT_BASE + (signal.Signals[name] if name in signal.Signals.__members__ else signal.SIGINT)


def _log(text: str) -> None:
    print(f"rmqha: {text}", file=sys.stderr, flush=True)


def _make_writer(fd: int) -> Callable[[bytes], None]:
    def write(chunk: bytes) -> None:
        while chunk:
            chunk = chunk[os.write(fd, chunk) :]

    return write
