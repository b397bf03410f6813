"""``rmqha shrink`` reduces a failing schedule. It is ``rmqha verify`` with ``--rmq-replay`` and ``--rmq-shrink``."""

from __future__ import annotations

import argparse
import os
from functools import partial

from pytest_rmqha.cli.command_line import CommandLine
from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.output.spelling import VERIFY
from pytest_rmqha.cli.parser import asks_for_help

DEFAULT_MINUTES = "15"
HELP = """\
Replay a failing schedule, remove steps while the same check still fails, and report how often the result reproduces.
The result is saved as schedules/shrunk.yaml in the run's folder. This needs Docker.

exit codes: 1 the schedule failed; 3 the failure did not reproduce; otherwise as for rmqha verify
"""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("shrink", description=HELP)
    parser.add_argument("file", metavar="FILE", help="a schedule, as a campaign saves it")
    parser.add_argument(
        "words",
        nargs=argparse.REMAINDER,
        metavar="PYTEST-OPTIONS",
        help="the deployment or the options of rmqha verify, as in the campaign, "
        f"and --shrink=MINUTES (default: {DEFAULT_MINUTES})",
    )
    parser.set_defaults(run=run, parser=parser)


def run(arguments: argparse.Namespace) -> int:
    if asks_for_help(arguments.words):
        arguments.parser.print_help()
        raise SystemExit(0)
    return verify.start(VERIFY, arguments.words, partial(_replay, arguments.file))


def _replay(file: str, line: CommandLine) -> CommandLine:
    has_minutes = line.list_values("shrink") or os.environ.get("RMQ_SHRINK")
    default = {} if has_minutes else {"shrink": DEFAULT_MINUTES}
    return line.prepend({"replay": file, **default})
