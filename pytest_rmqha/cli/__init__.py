"""Provides the ``rmqha`` command. Each subcommand is a module in ``commands``, or of a feature."""

from __future__ import annotations

import argparse
import atexit
import difflib
import gc
import os
import shlex
import sys
from collections.abc import Sequence

from pytest_rmqha.base.masking.known import clean, learn_environment
from pytest_rmqha.cli.command_line import SHORT, map_spellings, parse_command_line, refuse_empty_values
from pytest_rmqha.cli.examples import add_examples
from pytest_rmqha.cli.index import SUMMARIES, add_command
from pytest_rmqha.cli.output.spelling import print_remark
from pytest_rmqha.cli.parser import (
    HELP_OPTIONS,
    LONG_PREFIX,
    OPTION_NAME,
    CommandParser,
    asks_for_help,
    describe_unknown_option,
    refuse_undeclared_options,
)
from pytest_rmqha.errors import HarnessError, UserInputError

DESCRIPTION = "Test a highly available RabbitMQ stack under real faults."
EPILOGUE = "'rmqha COMMAND --help' shows the options of a command."
EXIT_ERROR = 2
EXIT_INTERRUPTED = 130
EXIT_CLOSED_PIPE = 141
"""What a shell reports for a program that SIGPIPE has ended."""
ALLOCATIONS_PER_COLLECTION = 200_000
"""Python's default is 700."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the subcommand that the arguments name, and return its exit code."""
    if arguments is None:  # this process is the command
        _collect_garbage_rarely()
    argv = list(sys.argv[1:] if arguments is None else arguments)
    learn_environment(os.environ, argv)
    try:
        parsed = _parse_arguments(argv)
        exit_code = int(parsed.run(parsed))
        sys.stdout.flush()
        return exit_code
    except (UserInputError, HarnessError) as error:
        print_remark(str(error))
        return EXIT_ERROR
    except OSError as error:  # Python would exit with 1, which means NOT SAFE
        return _end_after_system_error(error)
    except KeyboardInterrupt as stop:
        cause = str(stop) or "an interrupt"
        print(f"rmqha: stopped by {cause}", file=sys.stderr)
        return EXIT_INTERRUPTED


def _end_after_system_error(error: OSError) -> int:
    """Say what the system has refused, unless it is output to a pipe that was closed, as by "| head"."""
    try:
        sys.stdout.flush()
    except OSError:  # Python would try once more at its exit
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    if isinstance(error, BrokenPipeError):
        return EXIT_CLOSED_PIPE
    print_remark(clean(f"stopped by an error of the system: {error}"))
    return EXIT_ERROR


def _collect_garbage_rarely() -> None:
    """Spare a short command the searches of its modules for garbage, which Python makes during imports and at exit."""
    gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
    atexit.register(gc.freeze)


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
        line = parse_command_line("rmqha run", argv[1:])
        refuse_empty_values(line)
        argv = [command, *line.list_pytest_arguments()]
    if not asks_for_help(argv):
        refuse_undeclared_options(parser, argv)

    parsed, unknown = parser.parse_known_args(argv)
    if command == "run":
        # As options of its parser, they would make pytest's --co an ambiguous abbreviation.
        parsed.settings = [word for word in unknown if word.startswith(LONG_PREFIX)]
        unknown = [word for word in unknown if word not in parsed.settings]
    if unknown:
        raise _describe_surplus_word(command, unknown[0])
    return parsed


def _describe_surplus_word(command: str, word: str) -> UserInputError:
    """Return the refusal of an operand too many, or of an option before the words that a command hands on."""
    name = word.partition("=")[0]
    if not OPTION_NAME.fullmatch(name):
        remedy = f"omit it, or put a path with spaces in quotes; see 'rmqha {command} --help'"
        return UserInputError("operand", repr(word), "no further one", remedy)
    if name in map_spellings(f"rmqha {command}"):
        return UserInputError("option", f"{name} first", "the operand first", "write the options after it")
    return describe_unknown_option(name, SHORT, f"rmqha {command}")


def _explain_unknown_command(word: str) -> str:
    problem = f"there is no command {word!r}."
    if similar := difflib.get_close_matches(word.lower(), SUMMARIES, n=1):
        return f"{problem} Did you mean 'rmqha {similar[0]}'?"
    if os.path.lexists(word):
        return f"{problem} To test that deployment, run: {shlex.join(['rmqha', 'verify', word])}"
    return f"{problem} 'rmqha --help' lists the commands."


def _build_parser(command: str) -> argparse.ArgumentParser:
    """Return the parser of this command alone, or one that only lists the commands if it is unknown."""
    description = add_examples(DESCRIPTION, "")
    parser: argparse.ArgumentParser = CommandParser(prog="rmqha", description=description, epilog=EPILOGUE)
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
