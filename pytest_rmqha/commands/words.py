"""Translates the words of an ``rmqha`` command into pytest's arguments.

For example, ``prod --profile nightly`` becomes ``--rmq-deployment=prod --rmq-profile=nightly``.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from pytest_rmqha.commands.pytest_parser import find_path_positions, find_unknown_options
from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.runs import paths
from pytest_rmqha.runs.options import OPTIONS

SHORT = {option.short: option for option in OPTIONS}
STACK_SELECTORS = ("--rmq-deployment", "--rmq-config", "--rmq-topology")
"""The options that say which stack to test."""


def expand_short_options(words: Sequence[str]) -> list[str]:
    """Replace ``--x VALUE`` with ``--rmq-x=VALUE``, up to ``--``. Without a series, ``--version`` remains pytest's."""
    expanded = []
    remaining = list(words)
    while remaining and remaining[0] != "--":
        word = remaining.pop(0)
        name, equals, value = word.partition("=")
        option = SHORT.get(name.replace("--rmq-", "--", 1))
        asks_pytest_version = word == "--version" and not _starts_with_series(remaining)
        if option is None or asks_pytest_version:
            expanded.append(word)
            continue

        lacks_value = not equals and not option.is_flag
        value_follows = bool(remaining) and not remaining[0].startswith("-")
        if lacks_value and value_follows:
            value = remaining.pop(0)
            expanded.append(f"{option.option}={value}")
        else:
            expanded.append(f"{option.option}{equals}{value}")
    return [*expanded, *remaining]


def _starts_with_series(words: Sequence[str]) -> bool:
    first_word = words[0] if words else ""
    return first_word != "" and first_word[0].isdigit()


def name_deployment(words: Sequence[str], pytest_options: Sequence[str]) -> list[str]:
    """Replace the path of a deployment with ``--rmq-deployment``.

    ``words`` have been expanded. ``pytest_options`` precede them when pytest runs. Raise UserInputError if a path is
    missing or ambiguous.
    """
    ignores_paths = any(word in ("--pyargs", "--version", "-V") for word in words)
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
