"""Parses the command line as pytest does before it loads plugins, to find the root directory and the ini file."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NoReturn

PATH_OPTIONS = {"config_file": ("-c", "--config-file"), "rootdir": ("--rootdir",), "confcutdir": ("--confcutdir",)}
VALUE_OPTIONS = """
-W -k -m -o -p -r --assert --basetemp --capture --code-highlight --color --deselect --doctest-glob --doctest-report
--durations --durations-min --ignore --ignore-glob --import-mode --junit-prefix --junit-xml --junitprefix --junitxml
--last-failed-no-failures --lfnf --log-auto-indent --log-cli-date-format --log-cli-format --log-cli-level
--log-date-format --log-disable --log-file --log-file-date-format --log-file-format --log-file-level --log-file-mode
--log-format --log-level --max-warnings --maxfail --override-ini --pastebin --pdbcls --pythonwarnings --report-chars
--show-capture --tb --verbosity
"""
"""These built-in options take a value, which must not be mistaken for a test path."""
OPTIONAL_VALUE_OPTIONS = ("--cache-show", "--debug")
SHORT_FLAGS = ("-V", "-h", "-l", "-q", "-s", "-v", "-x")  # may precede an option with a value, as in -xvk


@dataclass(frozen=True)
class CommandLine:
    """The parsed arguments. ``tests`` includes the values of plugin options, which pytest cannot tell from paths."""

    tests: tuple[str, ...] = ()
    config_file: str | None = None
    rootdir: str | None = None
    confcutdir: str | None = None


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise ValueError(message)


def read(arguments: Sequence[str]) -> CommandLine:
    """Parse the arguments. If an option lacks its value, return an empty result and let pytest report the error."""
    parser = _Parser(add_help=False, allow_abbrev=False)
    for destination, names in PATH_OPTIONS.items():
        parser.add_argument(*names, dest=destination)
    parser.add_argument(*VALUE_OPTIONS.split(), dest="value")
    parser.add_argument(*OPTIONAL_VALUE_OPTIONS, dest="value", nargs="?")
    parser.add_argument(*SHORT_FLAGS, dest="flag", action="count")
    try:
        known, others = parser.parse_known_args(list(arguments))
    except ValueError:
        return CommandLine()
    tests = tuple(argument for argument in others if not argument.startswith("-"))
    return CommandLine(tests, known.config_file, known.rootdir, known.confcutdir)
