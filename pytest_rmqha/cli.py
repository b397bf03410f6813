"""Provides the ``rmqha`` command. Each subcommand is a module in ``commands``."""

from __future__ import annotations

import argparse
import difflib
import os
import shlex
import sys
from collections.abc import Sequence

from pytest_rmqha.base.masking.known import learn_environment
from pytest_rmqha.commands.examples import add_examples
from pytest_rmqha.commands.index import SUMMARIES, add_command, get_module_name
from pytest_rmqha.commands.words import HELP_OPTIONS, expand_short_options
from pytest_rmqha.errors import HarnessError, UserInputError

COMMANDS = tuple(dict.fromkeys(get_module_name(command) for command in SUMMARIES))
"""The modules that provide the subcommands. ``up`` also provides ``down``."""
DESCRIPTION = "Test a highly available RabbitMQ stack under real faults."
EPILOGUE = "'rmqha COMMAND --help' shows the options of a command."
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
    if argv and argv[0] == "help":
        argv = [*argv[1:], "--help"]
    command = argv[0] if argv else ""
    parser = _build_parser(command)
    if not argv:
        parser.exit(EXIT_ERROR, parser.format_help())
    if command not in SUMMARIES and not command.startswith("-"):
        parser.exit(EXIT_ERROR, f"rmqha: {_explain_unknown_command(command)}\n")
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


def _explain_unknown_command(word: str) -> str:
    problem = f"there is no command {word!r}."
    if similar := difflib.get_close_matches(word.lower(), SUMMARIES, n=1):
        return f"{problem} Did you mean 'rmqha {similar[0]}'?"
    if os.path.lexists(word):
        return f"{problem} To test that deployment, run: {shlex.join(['rmqha', 'verify', word])}"
    return f"{problem} 'rmqha --help' lists the commands."


def _build_parser(command: str) -> argparse.ArgumentParser:
    """Return the parser of this command alone, or one that only lists the commands if it is unknown."""
    parser = argparse.ArgumentParser(
        prog="rmqha",
        description=add_examples(DESCRIPTION, ""),
        epilog=EPILOGUE,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    subparsers = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    if command in SUMMARIES:
        add_command(subparsers, command)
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
