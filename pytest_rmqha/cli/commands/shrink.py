"""``rmqha shrink`` reduces a failing schedule. It is ``rmqha verify`` with ``--rmq-replay`` and ``--rmq-shrink``."""

from __future__ import annotations

import argparse
import os

from pytest_rmqha.cli.commands import verify
from pytest_rmqha.cli.parser import asks_for_help
from pytest_rmqha.cli.words import expand_short_options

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
    typed_names = {word.partition("=")[0] for word in expand_short_options(arguments.words)}
    has_minutes = "--rmq-shrink" in typed_names or os.environ.get("RMQ_SHRINK")
    default = [] if has_minutes else [f"--rmq-shrink={DEFAULT_MINUTES}"]
    arguments.words = [f"--rmq-replay={arguments.file}", *default, *arguments.words]
    return verify.run(arguments)
