"""``rmqha completion`` prints a script with which a shell completes commands, options and their values."""

from __future__ import annotations

import argparse
from collections.abc import Iterator

import shtab

from pytest_rmqha.commands import index
from pytest_rmqha.settings.options import OPTIONS

SHELLS = ("bash", "zsh", "fish")
PATH_COMPLETERS = {"DIR": shtab.DIRECTORY, "FILE": shtab.FILE, "DEPLOYMENT": shtab.FILE}
"""By the placeholder of an argument."""


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("completion")
    parser.add_argument("shell", choices=SHELLS)
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    print(shtab.complete(_build_complete_parser(), arguments.shell))
    return 0


def _build_complete_parser() -> argparse.ArgumentParser:
    """Return a parser with every command, and with the options that its help shows."""
    root = argparse.ArgumentParser(prog="rmqha")
    subparsers = root.add_subparsers()
    for name, summary in index.SUMMARIES.items():
        subparsers.add_parser(name, help=summary, parents=[index.build_help_parser(name)], add_help=False)

    choices = {option.short: option.choices for option in OPTIONS if option.choices}
    for action in _list_actions(root):
        if action.metavar in PATH_COMPLETERS:
            action.complete = PATH_COMPLETERS[action.metavar]  # type: ignore[attr-defined]
        elif action.option_strings and action.nargs != 0 and not action.choices:
            action.choices = choices.get(action.option_strings[0])
    return root


def _list_actions(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    for action in parser._actions:
        yield action
        if isinstance(action, argparse._SubParsersAction):
            for subparser in action.choices.values():
                yield from _list_actions(subparser)
