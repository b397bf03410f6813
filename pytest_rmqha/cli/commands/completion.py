"""``rmqha completion`` prints a script with which a shell completes commands, options and their values."""

from __future__ import annotations

import argparse
import re
from collections.abc import Iterator
from pathlib import Path

import shtab

from pytest_rmqha.cli import index
from pytest_rmqha.settings.options import OPTIONS

SHELLS = ("bash", "zsh", "fish")
FOLDER_PLACEHOLDERS = ("DIR", "RESULTS")
FILE_PLACEHOLDERS = ("FILE", "NAME|FILE", "DEPLOYMENT", "RUN", "BEFORE", "NOW", "[--] PYTEST-ARGUMENTS")
"""These stand for a file or a folder."""
_REPEATED_OPERAND = re.compile(r'"\(\*\)::?')
"""Matches the start of ``"(*):a run:_files"``. shtab writes it so, but Zsh then completes only the first operand."""
SETUP_COMMANDS = {
    "bash": ("rmqha completion bash > ~/.rmqha.bash", "echo 'source ~/.rmqha.bash' >> ~/.bashrc"),
    "zsh": (
        "mkdir -p ~/.zfunc && rmqha completion zsh > ~/.zfunc/_rmqha",
        "echo 'fpath+=(~/.zfunc); autoload -Uz compinit; compinit' >> ~/.zshrc",
    ),
    "fish": (
        "mkdir -p ~/.config/fish/completions",
        "rmqha completion fish > ~/.config/fish/completions/rmqha.fish",
    ),
}


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser("completion", description=_format_description())
    parser.add_argument("shell", choices=SHELLS)
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    script = shtab.complete(_build_complete_parser(), arguments.shell)
    if arguments.shell == "zsh":
        script = _REPEATED_OPERAND.sub('"*:', script)
    print(script)
    return 0


def _format_description() -> str:
    lines = [
        "Print the completion script for a shell.",
        "",
        "Save it once with the commands below, and open a new shell.",
        "Save it again after you upgrade rmqha.",
        "If ~/.zshrc already runs compinit, add only fpath+=(~/.zfunc), above that line.",
    ]
    for shell, commands in SETUP_COMMANDS.items():
        lines += ["", f"{shell}:", *(f"  {command}" for command in commands)]
    return "\n".join(lines)


def _build_complete_parser() -> argparse.ArgumentParser:
    """Return a parser with every command, and with all of its options."""
    root = argparse.ArgumentParser(prog="rmqha")
    subparsers = root.add_subparsers()
    for name, summary in index.SUMMARIES.items():
        subparsers.add_parser(name, help=summary, parents=[index.build_help_parser(name)], add_help=False)

    choices = {option.short: option.choices for option in OPTIONS if option.choices}
    for action in _list_actions(root):
        if action.metavar in FOLDER_PLACEHOLDERS:
            action.complete = shtab.DIRECTORY  # type: ignore[attr-defined]
        elif action.metavar in FILE_PLACEHOLDERS or action.type is Path:
            action.complete = shtab.FILE  # type: ignore[attr-defined]
        elif action.option_strings and action.nargs != 0 and not action.choices:
            action.choices = choices.get(action.option_strings[0])
    return root


def _list_actions(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    for action in parser._actions:
        yield action
        if isinstance(action, argparse._SubParsersAction):
            for subparser in action.choices.values():
                yield from _list_actions(subparser)
