"""Translates the words of an ``rmqha`` command into pytest's arguments.

For example, ``prod --profile nightly`` becomes ``--rmq-deployment=prod --rmq-profile=nightly``.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from itertools import pairwise, takewhile
from pathlib import Path

from pytest_rmqha.commands.pytest_parser import find_path_positions, find_unknown_options
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.settings import paths
from pytest_rmqha.settings.options import OPTIONS, Option

SHORT = {option.short: option for option in OPTIONS}
STACK_SELECTORS = ("--rmq-deployment", "--rmq-config", "--rmq-topology")
"""The options that say which stack to test."""
HELP_OPTIONS = ("-h", "--help")
COMPOSE_FILE_OPTIONS = ("--app", "--rmq-app")


def asks_for_help(words: Sequence[str]) -> bool:
    return any(word in HELP_OPTIONS for word in _list_before_separator(words))


def _list_before_separator(words: Sequence[str]) -> list[str]:
    """Return the words before ``--``, after which every word is a path."""
    return list(takewhile(lambda word: word != "--", words))


def _find_option(name: str) -> Option | None:
    return SHORT.get(name.replace("--rmq-", "--", 1))


def _starts_with_value(words: Sequence[str]) -> bool:
    return bool(words) and not words[0].startswith("-")


def refuse_missing_values(words: Sequence[str]) -> None:
    """Raise UserInputError for an option without its value, as in ``--version $UNSET``."""
    for position, word in enumerate(_list_before_separator(words)):
        option = _find_option(word)
        if option is not None and not option.is_flag and not _starts_with_value(words[position + 1 :]):
            remedy = "give a value, or omit the option; if you passed a shell variable, check that it is set"
            raise UserInputError(word, "no value", f"{word} {option.metavar}", remedy)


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


def name_deployment(words: Sequence[str], pytest_options: Sequence[str]) -> list[str]:
    """Replace the path of a deployment with ``--rmq-deployment``.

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
    return [f"--rmq-deployment={deployment}", *other_words]


def _find_deployments(words: Sequence[str], pytest_options: Sequence[str]) -> list[int]:
    """Return the positions of the words that are paths of deployments."""
    has_stack_option = any(word.partition("=")[0] in STACK_SELECTORS for word in words)
    is_stack_named = has_stack_option or bool(os.getenv("RMQ_DEPLOYMENT"))
    path_positions = find_path_positions(words, pytest_options)
    return [position for position in path_positions if _is_deployment(words[position], is_stack_named)]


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
            remedy = (
                f"if you passed a shell variable, check that it is set; if the value is meant, write {option}={value}"
            )
            raise UserInputError(option, got, "a value of its own", remedy)


def _is_deployment(word: str, is_stack_named: bool) -> bool:
    """Return whether a path is a deployment, and not tests such as ``test_app.py::test_orders``.

    A folder that has both counts as tests if an option or a variable already names the stack.
    """
    path = Path(word.partition("::")[0]).expanduser()
    if not word.strip() or not path.exists():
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
    remedy = f"write --deployment={word} to test it; to run its tests, name their files or add --topology=3node"
    raise UserInputError("path", f"{word}, with both tests and a deployment's files", "one of the two", remedy)


def refuse_unknown_options(words: Sequence[str], pytest_arguments: Sequence[str]) -> None:
    """Raise UserInputError for an option that pytest would refuse only after the images have been built.

    ``words`` have been expanded, and follow ``pytest_arguments``. A conftest.py is loaded only if no plugin knows an
    option.
    """
    own_options = {option.option for option in OPTIONS}
    if all(word.partition("=")[0] in own_options for word in words) and not os.getenv("PYTEST_ADDOPTS"):
        return
    unknown = find_unknown_options(words, pytest_arguments)
    if unknown:
        remedy = suggest(unknown[0].replace("--rmq-", "--", 1), SHORT, "see 'rmqha verify --help'")
        raise UserInputError("option", unknown[0], "an option of rmqha verify or of pytest", remedy)


def may_add_tests(words: Sequence[str]) -> bool:
    """Return whether pytest may collect other tests than the shipped ones."""
    if "--pyargs" in words or os.getenv("PYTEST_ADDOPTS"):
        return True
    return any(os.path.lexists(word.partition("::")[0]) for word in words)
