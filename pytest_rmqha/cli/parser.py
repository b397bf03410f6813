"""The argument parsers of ``rmqha``: how they refuse bad values and unknown options, and how they show help."""

from __future__ import annotations

import argparse
import copy
import difflib
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from itertools import takewhile
from typing import Any, NoReturn

from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings.command_line import refuse_different_values

HELP_ALL = "--help-all"
HELP_OPTIONS = ("-h", "--help", HELP_ALL)
LONG_PREFIX = "--rmq-"
OPTION_NAME = re.compile(r"--?[A-Za-z][\w-]*")
"""Matches ``--into`` or ``-into``, but not ``-1``."""
CHECK_VARIABLE = "if you passed a shell variable, check that it is set"


class HelpFormatter(argparse.RawDescriptionHelpFormatter):
    """Shows an option without its alias ``--rmq-NAME``."""

    def _format_action_invocation(self, action: argparse.Action) -> str:
        shown = copy.copy(action)
        shown.option_strings = [name for name in action.option_strings if not name.startswith(LONG_PREFIX)]
        return super()._format_action_invocation(shown)


class _StoreOnce(argparse.Action):
    """Stores a value as argparse does by default, except that a different one may not replace it."""

    def __call__(
        self, _parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: Any, option: str | None = None
    ) -> None:
        stored = vars(namespace).setdefault("_stored_options", set())  # a default is in the namespace from the start
        if option and self.dest in stored:
            refuse_different_values(option, [getattr(namespace, self.dest), values])
        stored.add(self.dest)
        setattr(namespace, self.dest, values)


class CommandParser(argparse.ArgumentParser):
    """A parser that raises UserInputError for an empty or a second value. The parsers of its subcommands do so too."""

    def __init__(self, **options: Any) -> None:
        super().__init__(formatter_class=HelpFormatter, **options)
        self.register("action", None, _StoreOnce)

    def _get_value(self, action: argparse.Action, arg_string: str) -> Any:
        """Check each word before its conversion, which would turn an empty path into the current folder."""
        is_handed_on = action.nargs in (argparse.REMAINDER, argparse.PARSER)
        if not is_handed_on and not arg_string.strip():
            name = action.option_strings[0] if action.option_strings else str(action.metavar or action.dest)
            raise describe_empty_value(name)
        return super()._get_value(action, arg_string)


class RunParser(CommandParser):
    """The parser of a command whose exit code is a verdict. Its help has a short form, with only the ``common`` group.

    It never exits with 0. argparse's own help would do so for a mistyped option such as ``-host``.
    """

    def __init__(self, prog: str, operands: str, description: str) -> None:
        usage = f"{prog} {operands} [OPTIONS]"
        super().__init__(prog=prog, usage=usage, description=description, add_help=False, allow_abbrev=False)
        self.common = self.add_argument_group("common options")
        self.notes = ""
        """What only the full help says, before the epilogue."""

    def error(self, message: str) -> NoReturn:
        """Exit as for any usage error of a run. argparse's own code means that a run was interrupted."""
        from pytest_rmqha.results.verdict.exit_code import WRONG_USE  # slow to import, and not needed for rmqha --help

        self.print_usage(sys.stderr)
        self.exit(WRONG_USE, f"{self.prog}: {message}\n")

    def show_help(self, words: Sequence[str]) -> NoReturn:
        """Print the form of the help that the words ask for, and exit."""
        if HELP_ALL in words:
            self.epilog = "\n\n".join(filter(None, [self.notes, self.epilog]))
        else:
            for action in self._actions:
                if action not in self.common._group_actions:
                    action.help = argparse.SUPPRESS
        self.print_help()
        raise SystemExit(0)


def asks_for_help(words: Sequence[str]) -> bool:
    return any(word in HELP_OPTIONS for word in list_before_separator(words))


def list_before_separator(words: Sequence[str]) -> list[str]:
    """Return the words before ``--``, after which every word is a path."""
    return list(takewhile(lambda word: word != "--", words))


def describe_empty_value(name: str) -> UserInputError:
    return UserInputError(name, "an empty value", "a value", f"give one; {CHECK_VARIABLE}")


def describe_unknown_option(name: str, known: Iterable[str], command: str) -> UserInputError:
    """Return the refusal of an option, which names the most similar known one."""
    similar = find_similar_option(name, known)
    remedy = f"write {similar}" if similar else f"see '{command} --help'"
    return UserInputError("option", name, f"an option of {command}", remedy)


def find_similar_option(name: str, known: Iterable[str]) -> str | None:
    """Compare the names without their prefixes, which all options share."""
    options_by_stem = {_remove_prefix(option): option for option in known if not option.startswith(LONG_PREFIX)}
    similar = difflib.get_close_matches(_remove_prefix(name).lower(), options_by_stem, n=1)
    return options_by_stem[similar[0]] if similar else None


def _remove_prefix(option: str) -> str:
    return option.removeprefix(LONG_PREFIX).lstrip("-")


def refuse_undeclared_options(parser: argparse.ArgumentParser, words: Sequence[str]) -> None:
    """Raise UserInputError for an option that the parser, or that of the named subcommand, does not declare.

    Call it before parsing: argparse would report a misspelt ``--into`` as missing. Words that a command hands on to
    pytest are not checked.
    """
    for word in list_before_separator(words):
        if any(action.nargs == argparse.REMAINDER for action in parser._actions):
            return
        name = word.partition("=")[0]
        if subparser := _find_subparser(parser, word):
            parser = subparser
        elif OPTION_NAME.fullmatch(name) and not _is_declared(parser, name):
            raise describe_unknown_option(name, parser._option_string_actions, parser.prog)


def _find_subparser(parser: argparse.ArgumentParser, word: str) -> argparse.ArgumentParser | None:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            return action.choices.get(word)
    return None


def _is_declared(parser: argparse.ArgumentParser, name: str) -> bool:
    if parser.allow_abbrev:
        return any(option.startswith(name) for option in parser._option_string_actions)
    return name in parser._option_string_actions


def add_unparsed_command(
    subparsers: argparse._SubParsersAction[argparse.ArgumentParser], name: str, run: Callable[[argparse.Namespace], int]
) -> None:
    """Add a command that parses its ``words`` itself."""
    # No word begins with this prefix, so every argument reaches run(), including options.
    parser = subparsers.add_parser(name, prefix_chars="\0", add_help=False)
    parser.add_argument("words", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    parser.set_defaults(run=run)
