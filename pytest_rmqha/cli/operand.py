"""Turns the operand of a command, as in ``rmqha verify my-stack``, into the options that it stands for."""

from __future__ import annotations

import argparse
import os
import shlex
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise
from pathlib import Path

from pytest_rmqha.cli.command_line import CommandLine, has_only_own_options
from pytest_rmqha.cli.parser import CHECK_VARIABLE, describe_empty_value
from pytest_rmqha.cli.pytest_parser import find_path_positions
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings import exported, paths

STACK_SELECTORS = ("deployment", "config", "topology")
"""The options that say which stack to test."""
COMPOSE_FILE_OPTIONS = ("--app", "--rmq-app")


def interpret_operand(path: str, typed: Collection[str], say: Callable[[str], None]) -> dict[str, str]:
    """Return the options by name. ``typed`` has the names of those on the command line.

    The path is a deployment, unless ``rmqha config export`` has marked it.
    """
    folder = Path(path).expanduser()
    if not exported.is_exported(folder) or "config" in typed:  # the settings refuse a deployment beside --config
        return {"deployment": path}

    say(f"this folder has the marker of 'rmqha config export', so it is taken as --config={shlex.quote(path)}")
    return {"config": path}


def apply_operand(arguments: argparse.Namespace, say: Callable[[str], None]) -> None:
    """Set the parsed options for which ``arguments.path`` stands, if that was given."""
    if arguments.path is None:
        return
    if arguments.deployment is not None:
        raise UserInputError("DEPLOYMENT", "--deployment as well", "one of the two", "omit one of them")
    typed = [name for name, value in vars(arguments).items() if value is not None]
    for name, value in interpret_operand(arguments.path, typed, say).items():
        setattr(arguments, name, value)


def name_deployment(line: CommandLine, pytest_options: Sequence[str], say: Callable[[str], None]) -> CommandLine:
    """Replace the path of a deployment with ``--deployment``, or that of an exported folder with ``--config``.

    ``pytest_options`` precede the words when pytest runs. Raise UserInputError if a path is missing or ambiguous.
    """
    ignores_paths = any(word in ("--pyargs", "-V") for word in line.other_words)
    has_only_options = all(word.startswith("-") for word in line.other_words)
    if ignores_paths or has_only_options:
        return line

    operands = _find_deployments(line, pytest_options)
    if not operands:
        return line

    deployments = [*operands.values(), *line.list_values("deployment")]
    if len(deployments) > 1:
        got = " and ".join(map(repr, deployments))
        remedy = "test each in a run of its own; list the Compose files of one project in its rmqha.yaml"
        raise UserInputError("deployment", got, "one deployment", remedy)
    [(position, path)] = operands.items()
    options = interpret_operand(path, [given.option.name for given in line.options], say)
    return line.remove(position).prepend(options)


def _find_deployments(line: CommandLine, pytest_options: Sequence[str]) -> dict[int, str]:
    """Return the words that are paths of deployments, by their positions."""
    has_stack_option = any(line.list_values(name) for name in STACK_SELECTORS)
    is_stack_named = has_stack_option or bool(os.getenv("RMQ_DEPLOYMENT"))
    words = line.list_pytest_arguments()
    if has_only_own_options(line):
        path_positions = [position for position, word in enumerate(words) if not word.startswith("-")]
    else:
        path_positions = find_path_positions(words, pytest_options)
    return {position: words[position] for position in path_positions if _is_deployment(words[position], is_stack_named)}


def _is_deployment(word: str, is_stack_named: bool) -> bool:
    """Return whether a path is a deployment, and not tests such as ``test_app.py::test_orders``.

    A folder that has both counts as tests if an option or a variable already names the stack.
    """
    if not word.strip():
        raise describe_empty_value("DEPLOYMENT")
    path = Path(word.partition("::")[0]).expanduser()
    if not path.exists():
        expected = "a deployment (a folder or a Compose file), or a path of tests"
        raise UserInputError("path", f"{word!r}, which does not exist", expected, "correct the path")
    if not path.is_dir():
        return "::" not in word and path.suffix not in (".py", ".txt", ".rst")
    if not paths.has_tests(path):
        return True
    if is_stack_named or not paths.has_deployment(path):
        return False
    if not paths.has_plugin_tests(path):  # the deployment has unrelated tests
        return True
    option = f"--deployment={shlex.quote(word)}"
    remedy = f"write {option} to test it; to run its tests, name their files or add --topology=3node"
    raise UserInputError("path", f"{word}, with both tests and a deployment's files", "one of the two", remedy)


def refuse_swallowed_deployment(typed_words: Sequence[str]) -> None:
    """Raise UserInputError if an option has taken a deployment as its value, as in ``--reports $UNSET my-stack``.

    Call it for a run of the reference stack, whose SAFE would be taken for that of the deployment.
    """
    for option, value in pairwise(typed_words):
        takes_compose_file = option in COMPOSE_FILE_OPTIONS
        if not option.startswith("-") or "=" in option or takes_compose_file:
            continue
        if value.strip() and paths.is_deployment(Path(value)):
            got = f"the deployment {value} as its value, and no deployment to test"
            remedy = f"{CHECK_VARIABLE}; if the value is meant, write {option}={shlex.quote(value)}"
            raise UserInputError(option, got, "a value of its own", remedy)
