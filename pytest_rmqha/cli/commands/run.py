"""``rmqha run`` starts pytest in the current project, as ``python -m pytest`` does."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Sequence

from pytest_rmqha.cli.command_line import SHORT, CommandLine, refuse_unknown_options
from pytest_rmqha.cli.parser import find_similar_option, list_before_separator


def add(subparsers: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    parser = subparsers.add_parser(
        "run",
        description="Run pytest on this machine. Scenarios need Docker, whose engine may be remote.\n"
        "Before --, the options of 'rmqha verify', such as --deployment, are accepted too.",
    )
    parser.add_argument("pytest_arguments", nargs=argparse.REMAINDER, metavar="[--] PYTEST-ARGUMENTS")
    parser.set_defaults(run=run)


def run(arguments: argparse.Namespace) -> int:
    """Replace this process with pytest, so that pytest owns the signals, the terminal and the exit code."""
    words = list(arguments.pytest_arguments)
    settings = getattr(arguments, "settings", ())  # the --rmq- options, which cli.py has set aside
    if _may_have_misspelt_option([*settings, *words]):
        refuse_unknown_options(CommandLine("rmqha run", (*settings, *words)), pytest_options=[], own_options=[])
    if words and words[0] == "--":
        del words[0]
    os.execv(sys.executable, [sys.executable, "-m", "pytest", *settings, *words])  # noqa: S606


def _may_have_misspelt_option(words: Sequence[str]) -> bool:
    """Return whether an option resembles one of ours. Only that is worth starting pytest a second time to ask it."""
    exact_names = {option.option for option in SHORT.values()}
    names = [word.partition("=")[0] for word in list_before_separator(words) if word.startswith("--")]
    return any(find_similar_option(name, SHORT) for name in names if name not in exact_names)
