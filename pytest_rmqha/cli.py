"""Provides the ``rmqha`` command. Each subcommand is a module in ``commands``."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence
from importlib import import_module

from pytest_rmqha.base.masking.known import learn_environment
from pytest_rmqha.commands.words import HELP_OPTIONS, expand_short_options
from pytest_rmqha.errors import HarnessError, UserInputError

COMMANDS = (
    "verify",
    "fix",
    "upgrade",
    "collect",
    "accept",
    "shrink",
    "init",
    "doctor",
    "images",
    "config",
    "run",
    "up",
    "report",
    "clean",
)
"""The modules that provide the subcommands. ``up`` also provides ``down``."""
SUMMARIES = {
    "verify": "test a deployment, or the reference stack",
    "fix": "correct a copy of a deployment, test it, and write the patch",
    "upgrade": "rehearse an upgrade on a copy, and say what will break",
    "collect": "read servers over SSH into a deployment folder, or check one for drift",
    "accept": "test the delivered servers themselves",
    "shrink": "reduce a failing schedule to the steps that matter",
    "init": "draft the rmqha.yaml of a deployment",
    "doctor": "check that this machine meets the requirements of a run",
    "images": "list, build or verify the images",
    "config": "export the reference configuration, or check a folder of your own",
    "run": "run pytest in the current project",
    "up": "start a stack, print how to connect to it, and leave it running",
    "down": "remove a stack that was left running",
    "report": "merge, render and compare finished runs",
    "clean": "remove what dead runs have left, on the engine and on servers",
}
EXIT_ERROR = 2
EXIT_INTERRUPTED = 130


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the subcommand that the arguments name, and return its exit code."""
    argv = list(sys.argv[1:] if arguments is None else arguments)
    learn_environment(os.environ, argv)
    parsed = _parse_arguments(argv)
    try:
        return int(parsed.run(parsed))
    except (UserInputError, HarnessError) as error:
        print(f"rmqha: {error}", file=sys.stderr)
        return EXIT_ERROR
    except KeyboardInterrupt as stop:
        cause = str(stop) or "an interrupt"
        print(f"rmqha: stopped by {cause}", file=sys.stderr)
        return EXIT_INTERRUPTED


def _parse_arguments(argv: Sequence[str]) -> argparse.Namespace:
    command = argv[0] if argv else ""
    parser = _build_parser(command)
    if command.startswith("-") and len(argv) > 1 and command not in HELP_OPTIONS:
        # argparse would print the version for "rmqha --version 4.3 verify", and exit with 0.
        parser.error(f"got {command.partition('=')[0]} first; expected a command: write the options after it")
    if command == "run":
        argv = expand_short_options(argv)

    parsed, unknown = parser.parse_known_args(argv)
    if command == "run" and all(word.startswith("--rmq-") for word in unknown):
        parsed.settings = unknown  # as options of its parser, they would make pytest's --co an ambiguous abbreviation
    elif unknown:
        parser.error(f"unrecognized arguments: {' '.join(unknown)}")
    return parsed


def _build_parser(command: str) -> argparse.ArgumentParser:
    """Return the parser of this command alone, or one that only lists the commands if it is unknown."""
    parser = argparse.ArgumentParser(prog="rmqha", description="Verify a RabbitMQ high-availability stack.")
    subparsers = parser.add_subparsers(required=True, metavar="COMMAND")
    if command in SUMMARIES:  # importing every command takes longer than most of them run
        module = "up" if command == "down" else command
        import_module(f"pytest_rmqha.commands.{module}").add(subparsers)
    else:
        parser.add_argument("--version", action="version", version=f"rmqha {_read_version()}")
        for name, summary in SUMMARIES.items():
            subparsers.add_parser(name, help=summary)
    return parser


def _read_version() -> str:
    from importlib import metadata

    try:
        return metadata.version("pytest-rmqha")
    except metadata.PackageNotFoundError:
        return "(not installed)"


if __name__ == "__main__":
    sys.exit(main())
