"""Translates the words of an ``rmqha`` command into pytest's arguments.

For example, ``prod --profile nightly`` becomes ``--rmq-deployment=prod --rmq-profile=nightly``.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path

from pytest_rmqha.cli.operand import interpret_operand
from pytest_rmqha.cli.output.spelling import ACCEPT, UPGRADE, VERIFY, shorten_upgrade_options
from pytest_rmqha.cli.parser import (
    CHECK_VARIABLE,
    describe_empty_value,
    describe_unknown_option,
    list_before_separator,
)
from pytest_rmqha.cli.pytest_parser import find_path_positions, read_options
from pytest_rmqha.errors import UserInputError
from pytest_rmqha.settings import paths
from pytest_rmqha.settings.options import OPTIONS, Option

UPGRADE_FIRST = "--rmq-upgrade-first"
PLUGIN = "pytest_rmqha.cli.verification"  # named, not imported: pytest starts in a new interpreter
SHORT = {option.short: option for option in OPTIONS}
STACK_SELECTORS = ("--rmq-deployment", "--rmq-config", "--rmq-topology")
"""The options that say which stack to test."""
VERBOSITY_OPTIONS = ("-v", "-vv")
COMPOSE_FILE_OPTIONS = ("--app", "--rmq-app")


def _find_option(name: str) -> Option | None:
    return SHORT.get(name.replace("--rmq-", "--", 1))


def _starts_with_value(words: Sequence[str]) -> bool:
    return bool(words) and not words[0].startswith("-")


def refuse_missing_values(words: Sequence[str]) -> None:
    """Raise UserInputError for an option without its value, as in ``--version $UNSET``."""
    for position, word in enumerate(list_before_separator(words)):
        option = _find_option(word)
        if option is not None and not option.is_flag and not _starts_with_value(words[position + 1 :]):
            remedy = f"give a value, or omit the option; {CHECK_VARIABLE}"
            raise UserInputError(word, "no value", f"{word} {option.metavar}", remedy)


def refuse_empty_values(words: Sequence[str]) -> None:
    """Raise UserInputError for an empty value of one of our options, as in ``--reports "$UNSET"``."""
    for word in list_before_separator(expand_short_options(words)):
        name, equals, value = word.partition("=")
        if equals and _find_option(name) and not value.strip():
            raise describe_empty_value(name)


def refuse_single_dashes(words: Sequence[str], own_options: Sequence[str], command: str) -> None:
    """Raise UserInputError for a word such as ``-plan``, which pytest would read as ``-p lan``."""
    known = [*SHORT, *own_options]
    for word in list_before_separator(words):
        name = word.partition("=")[0]
        if f"-{name}" in known:
            raise describe_unknown_option(name, known, command)


def expand_short_options(words: Sequence[str]) -> list[str]:
    """Replace ``--x VALUE`` with ``--rmq-x=VALUE``, up to ``--``. Without a value, ``--version`` remains pytest's."""
    expanded = []
    remaining = list(words)
    while remaining and remaining[0] != "--":
        word = remaining.pop(0)
        name, equals, value = word.partition("=")
        option = _find_option(name)
        value_follows = _starts_with_value(remaining)
        asks_pytest_version = word == "--version" and not value_follows
        if option is None or asks_pytest_version:
            expanded.append(word)
            continue

        lacks_value = not equals and not option.is_flag
        if lacks_value and value_follows:
            value = remaining.pop(0)
            expanded.append(f"{option.option}={value}")
        else:
            expanded.append(f"{option.option}{equals}{value}")
    return [*expanded, *remaining]


def name_deployment(words: Sequence[str], pytest_options: Sequence[str], say: Callable[[str], None]) -> list[str]:
    """Replace the path of a deployment with ``--rmq-deployment``, or that of an exported folder with ``--rmq-config``.

    ``words`` have been expanded. ``pytest_options`` precede them when pytest runs. Raise UserInputError if a path is
    missing or ambiguous.
    """
    ignores_paths = any(word in ("--pyargs", "-V") for word in words)
    has_only_options = all(word.startswith("-") for word in words)
    if ignores_paths or has_only_options:
        return list(words)

    positions = _find_deployments(words, pytest_options)
    if not positions:
        return list(words)

    deployments = [words[position] for position in positions]
    deployments += [word.partition("=")[2] for word in words if word.startswith("--rmq-deployment=")]
    if len(deployments) > 1:
        got = " and ".join(map(repr, deployments))
        remedy = "test each in a run of its own; list the Compose files of one project in its rmqha.yaml"
        raise UserInputError("deployment", got, "one deployment", remedy)
    other_words = list(words)
    deployment = other_words.pop(positions[0])
    typed_names = {word.partition("=")[0] for word in other_words}
    options = interpret_operand(deployment, [option.name for option in OPTIONS if option.option in typed_names], say)
    return [*(f"--rmq-{name}={value}" for name, value in options.items()), *other_words]


def _find_deployments(words: Sequence[str], pytest_options: Sequence[str]) -> list[int]:
    """Return the positions of the words that are paths of deployments."""
    has_stack_option = any(word.partition("=")[0] in STACK_SELECTORS for word in words)
    is_stack_named = has_stack_option or bool(os.getenv("RMQ_DEPLOYMENT"))
    if has_only_own_options(words):
        path_positions = [position for position, word in enumerate(words) if not word.startswith("-")]
    else:
        path_positions = find_path_positions(words, pytest_options)
    return [position for position in path_positions if _is_deployment(words[position], is_stack_named)]


def has_only_own_options(words: Sequence[str]) -> bool:
    """Return whether the words can be read without pytest's parser, which is slow to start.

    That is so if each one is a path, ``-v``, or an option of ours that holds its value. ``@FILE`` may hold any option.
    """
    flags = {*VERBOSITY_OPTIONS, *(option.option for option in OPTIONS if option.is_flag)}
    with_value = tuple(f"{option.option}=" for option in OPTIONS if not option.is_flag)
    options = [word for word in words if word.startswith(("-", "@"))]
    return all(word in flags or word.startswith(with_value) for word in options) and not os.getenv("PYTEST_ADDOPTS")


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


def refuse_unknown_options(
    words: Sequence[str], pytest_arguments: Sequence[str], own_options: Sequence[str], command: str
) -> None:
    """Raise UserInputError for an option that pytest would refuse with its usage, once the images have been built.

    ``words`` have been expanded, and follow ``pytest_arguments``. ``own_options`` are those that the command does not
    pass on. A conftest.py is loaded only if no plugin knows an option.
    """
    certain = {*VERBOSITY_OPTIONS, *(option.option for option in OPTIONS)}
    are_all_known = all(word.partition("=")[0] in certain for word in words) and not os.getenv("PYTEST_ADDOPTS")
    if are_all_known or "-V" in words:  # with -V, pytest ends before it reads the other options
        return
    options = read_options(words, pytest_arguments)
    if options.unknown:
        raise describe_unknown_option(options.unknown[0], [*options.known, *SHORT, *own_options], command)


def may_add_tests(words: Sequence[str]) -> bool:
    """Return whether pytest may collect other tests than the shipped ones."""
    if "--pyargs" in words or os.getenv("PYTEST_ADDOPTS"):
        return True
    return any(os.path.lexists(word.partition("::")[0]) for word in words)


def recover_command(arguments: Sequence[str]) -> tuple[str, list[str]]:
    """Return the ``rmqha`` command and its words, given the arguments that it has passed to pytest."""
    first_user_word = arguments.index(PLUGIN) + 1 if PLUGIN in arguments else 0
    words = list(arguments[first_user_word:])
    if words and words[0].startswith("--rmq-servers="):  # this is how rmqha accept passes its folder
        return ACCEPT, [words[0].removeprefix("--rmq-servers="), *words[1:]]
    if UPGRADE_FIRST in words and any(word.startswith("--rmq-upgrade-to=") for word in words):
        return UPGRADE, [shorten_upgrade_options(word) for word in words if word != UPGRADE_FIRST]
    return VERIFY, words
