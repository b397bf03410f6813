"""Parses the words of a command that runs pytest, such as ``rmqha verify``, into a ``CommandLine``.

This is the only code that recognises their options, in any spelling. pytest gets each as ``--rmq-NAME=VALUE``, because
its arguments are what reaches the workers of pytest-xdist, also those on other machines.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from pytest_rmqha.cli.output.spelling import ACCEPT, UPGRADE, VERIFY, spell_option
from pytest_rmqha.cli.parser import CHECK_VARIABLE, describe_empty_value, describe_unknown_option, list_before_separator
from pytest_rmqha.cli.pytest_parser import read_options
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.options import OPTIONS, Option

PLUGIN = "pytest_rmqha.cli.verification"  # named, not imported: pytest starts in a new interpreter
COMMAND_OPTION = "--rmqha-command"
"""Tells that plugin which command has started pytest."""
SHORT = {option.short: option for option in OPTIONS}
BY_NAME = {option.name: option for option in OPTIONS}
VERBOSITY_OPTIONS = ("-v", "-vv")
PYTEST_VERSION = "--version"
"""Without a value, it is pytest's option."""


@dataclass(frozen=True)
class GivenOption:
    """One of our options on a command line. ``value`` is None for a flag, and if the value is missing."""

    option: Option
    value: str | None = None

    @property
    def is_flag_with_value(self) -> bool:
        """Whether pytest will reject it, as it does ``--plan=1``."""
        return self.option.is_flag and self.value is not None

    def format(self, spelling: str) -> str:
        return spelling if self.value is None else f"{spelling}={self.value}"


@dataclass(frozen=True)
class CommandLine:
    """A command and its words, in their order. A word that is still a string is an operand, or is meant for pytest."""

    command: str
    words: tuple[GivenOption | str, ...]

    @property
    def options(self) -> list[GivenOption]:
        return [word for word in self.words if isinstance(word, GivenOption)]

    @property
    def other_words(self) -> list[str]:
        return [word for word in self.words if isinstance(word, str)]

    def list_values(self, name: str) -> list[str]:
        """Return the values that it gives the option of this name, such as "config_base". That of a flag is "1"."""
        return ["1" if given.value is None else given.value for given in self.options if given.option.name == name]

    def prepend(self, values: Mapping[str, str | None]) -> CommandLine:
        """Return it with these options, by name, before its words."""
        options = [GivenOption(BY_NAME[name], value) for name, value in values.items()]
        return replace(self, words=(*options, *self.words))

    def remove(self, position: int) -> CommandLine:
        return replace(self, words=self.words[:position] + self.words[position + 1 :])

    def list_pytest_arguments(self) -> list[str]:
        """Return an argument of pytest for each of the words."""
        return [word if isinstance(word, str) else word.format(word.option.option) for word in self.words]

    def list_typed_words(self) -> list[str]:
        """Return the words with which the user can repeat the command."""
        words = []
        for word in self.words:
            if isinstance(word, str):
                words.append(word)
            elif (self.command, word.option.name) == (ACCEPT, "servers"):
                words.append(str(word.value))
            elif (self.command, word.option.name) != (UPGRADE, "upgrade_first"):
                words.append(word.format(_spell_as_option(word.option, self.command)))
        return words


def parse_command_line(command: str, typed_words: Sequence[str]) -> CommandLine:
    """Recognise our options before ``--``, each as ``--NAME VALUE`` or ``--NAME=VALUE``. This refuses nothing."""
    options = map_spellings(command)
    words: list[GivenOption | str] = []
    remaining = list(typed_words)
    while remaining and remaining[0] != "--":
        word = remaining.pop(0)
        name, equals, value = word.partition("=")
        option = options.get(name)
        value_follows = bool(remaining) and not remaining[0].startswith("-")
        if option is None or (word == PYTEST_VERSION and not value_follows):
            words.append(word)
        elif equals:
            words.append(GivenOption(option, value))
        elif value_follows and not option.is_flag:
            words.append(GivenOption(option, remaining.pop(0)))
        else:
            words.append(GivenOption(option))
    return CommandLine(command, (*words, *remaining))


def map_spellings(command: str) -> dict[str, Option]:
    """Return the options by each spelling that the command accepts."""
    options = {}
    for option in OPTIONS:
        for spelling in (option.short, option.option, _spell_as_option(option, command)):
            options[spelling] = option
    return options


def _spell_as_option(option: Option, command: str) -> str:
    """Return the command's own spelling, unless that is the name of an operand."""
    spelling = spell_option(option, command)
    return spelling if spelling.startswith("--") else option.short


def wrap_arguments(line: CommandLine, pytest_options: Sequence[str]) -> list[str]:
    """Return all arguments of pytest: the command's name, the options that it adds, and then the user's words."""
    return [f"{COMMAND_OPTION}={line.command}", *pytest_options, "-p", PLUGIN, *line.list_pytest_arguments()]


def unwrap_arguments(arguments: Sequence[str]) -> CommandLine:
    """Return the command line that ``wrap_arguments`` has passed to pytest."""
    commands = [word.partition("=")[2] for word in arguments if word.startswith(f"{COMMAND_OPTION}=")]
    first_user_word = arguments.index(PLUGIN) + 1 if PLUGIN in arguments else 0
    return parse_command_line(commands[0] if commands else VERIFY, arguments[first_user_word:])


def refuse_missing_values(line: CommandLine) -> None:
    """Raise UserInputError for an option without its value, as in ``--version $UNSET``."""
    for word in takewhile(lambda word: word != "--", line.words):
        given = GivenOption(BY_NAME["version"]) if word == PYTEST_VERSION else word
        if isinstance(given, GivenOption) and given.value is None and not given.option.is_flag:
            name = _spell_as_option(given.option, line.command)
            remedy = f"give a value, or omit the option; {CHECK_VARIABLE}"
            raise UserInputError(name, "no value", f"{name} {given.option.metavar}", remedy)


def refuse_empty_values(line: CommandLine) -> None:
    """Raise UserInputError for an empty value of one of our options, as in ``--reports "$UNSET"``."""
    for given in line.options:
        if given.value is not None and not given.value.strip():
            raise describe_empty_value(given.option.option)


def refuse_single_dashes(line: CommandLine, own_options: Sequence[str]) -> None:
    """Raise UserInputError for a word such as ``-plan``, which pytest would read as ``-p lan``.

    ``own_options`` are those that the command does not pass on.
    """
    known = [*map_spellings(line.command), *own_options]
    for word in list_before_separator(line.other_words):
        name = word.partition("=")[0]
        if f"-{name}" in known:
            raise describe_unknown_option(name, known, line.command)


def refuse_unknown_options(line: CommandLine, pytest_options: Sequence[str], own_options: Sequence[str]) -> None:
    """Raise UserInputError for an option that pytest would refuse with its usage, once the images have been built.

    ``pytest_options`` precede the words when pytest runs. A conftest.py is loaded only if no plugin knows an option.
    """
    are_all_known = has_only_own_options(line) and all(word in VERBOSITY_OPTIONS for word in line.other_words)
    if are_all_known or "-V" in line.other_words:  # with -V, pytest ends before it reads the other options
        return
    options = read_options(line.list_pytest_arguments(), pytest_options)
    if options.unknown:
        known = [*options.known, *map_spellings(line.command), *own_options]
        raise describe_unknown_option(options.unknown[0], known, line.command)


def has_only_own_options(line: CommandLine) -> bool:
    """Return whether the words can be read without pytest's parser, which is slow to start.

    That is so if each one is a path, ``-v``, or an option of ours. ``@FILE`` may hold any option.
    """
    if os.getenv("PYTEST_ADDOPTS") or any(given.is_flag_with_value for given in line.options):
        return False
    return all(word in VERBOSITY_OPTIONS for word in line.other_words if word.startswith(("-", "@")))


def may_add_tests(line: CommandLine) -> bool:
    """Return whether pytest may collect other tests than the shipped ones."""
    if "--pyargs" in line.other_words or os.getenv("PYTEST_ADDOPTS"):
        return True
    return any(os.path.lexists(word.partition("::")[0]) for word in line.other_words)
