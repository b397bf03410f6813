"""Translates the words of a command into pytest's arguments: short options, and the path of a deployment.

Only pytest knows which options exist and which take a value: in ``-k smoke prod``, just ``prod`` is a path. To ask it,
this module starts pytest with a small *probe* plugin, which queries the parser and ends pytest before it collects.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from pytest_rmqha.errors import UserInputError, suggest
from pytest_rmqha.runs import paths
from pytest_rmqha.runs.options import OPTIONS

if TYPE_CHECKING:
    import pytest

SHORT = {option.short: option for option in OPTIONS}
SUBJECTS = ("--rmq-deployment", "--rmq-config", "--rmq-topology")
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
    has_stack_option = any(word.partition("=")[0] in SUBJECTS for word in words)
    is_stack_named = has_stack_option or bool(os.getenv("RMQ_DEPLOYMENT"))
    path_positions = _find_paths(words, pytest_options)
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


class _Word(str):
    """A word that is an object of its own, so that ``is`` tells the two in ``-k prod prod`` apart after parsing."""


class _ParsingFinished(BaseException):
    """Ends pytest as soon as its parser knows the options of all installed plugins."""

    def __init__(self, *, unknown: Sequence[str], operands: Sequence[str] = ()) -> None:
        super().__init__()
        self.unknown = unknown
        self.operands = operands


def _find_paths(words: Sequence[str], pytest_options: Sequence[str]) -> list[int]:
    """Return the positions of the words that pytest reads as paths, and not as the values of options."""
    import pytest

    distinct_words = [_Word(word) for word in words]

    class PathProbe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_load_initial_conftests(self, parser: pytest.Parser) -> Generator[None, None, None]:
            parsed, unknown = parser.parse_known_and_unknown_args(distinct_words)
            unknown_operands = [word for word in unknown if not word.startswith("-")]
            raise _ParsingFinished(unknown=unknown, operands=[*parsed.file_or_dir, *unknown_operands])
            yield  # never reached, but a hook wrapper must be a generator

    try:
        pytest.main([*pytest_options, "--assert=plain", *words], [PathProbe()])
    except _ParsingFinished as parsed:
        return _locate_operands(distinct_words, parsed)
    raise _describe_rejection()  # pytest ended before it called the probe


def _locate_operands(words: Sequence[_Word], parsed: _ParsingFinished) -> list[int]:
    """Return the positions of the operands, except for one after an unknown option.

    That option may be one of a conftest.py, and the word its value.
    """
    positions = []
    follows_unknown_option = False
    for position, word in enumerate(words):
        is_operand = any(word is operand for operand in parsed.operands)
        if is_operand and not follows_unknown_option:
            positions.append(position)
        follows_unknown_option = word in parsed.unknown and word.startswith("-") and "=" not in word
    return positions


def refuse_unknown_options(words: Sequence[str], pytest_arguments: Sequence[str]) -> None:
    """Raise UserInputError for an option that pytest would refuse only after the images have been built.

    ``words`` have been expanded, and follow ``pytest_arguments``. A conftest.py is loaded only if no plugin knows an
    option.
    """
    own_options = {option.option for option in OPTIONS}
    if all(word.partition("=")[0] in own_options for word in words) and not os.getenv("PYTEST_ADDOPTS"):
        return
    unknown = _probe_unknown_options(words, pytest_arguments)
    if unknown:
        remedy = suggest(unknown[0].replace("--rmq-", "--", 1), SHORT, "see 'rmqha verify --help'")
        raise UserInputError("option", unknown[0], "an option of rmqha verify or of pytest", remedy)


def _probe_unknown_options(words: Sequence[str], pytest_arguments: Sequence[str]) -> Sequence[str]:
    """Start pytest, and return the options that neither a plugin nor a conftest.py defines."""
    import pytest

    class OptionProbe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_load_initial_conftests(self, parser: pytest.Parser, args: list[str]) -> Generator[None, None, None]:
            if _list_unknown_options(parser, args):
                yield  # pytest loads the conftest.py files, which may add these options
            raise _ParsingFinished(unknown=_list_unknown_options(parser, args))

    try:
        pytest.main([*pytest_arguments, "--assert=plain", *words], [OptionProbe()])
    except _ParsingFinished as parsed:
        return parsed.unknown
    raise _describe_rejection()


def may_add_tests(words: Sequence[str]) -> bool:
    """Return whether pytest may collect other tests than the shipped ones."""
    if "--pyargs" in words or os.getenv("PYTEST_ADDOPTS"):
        return True
    return any(os.path.lexists(word.partition("::")[0]) for word in words)


def _list_unknown_options(parser: pytest.Parser, arguments: Sequence[str]) -> list[str]:
    """Return the names of the options that the parser does not know, without their values, which may be secrets."""
    _, unknown = parser.parse_known_and_unknown_args(arguments)
    return [word.partition("=")[0] for word in unknown if word.startswith("-") and word != "--"]


def _describe_rejection() -> UserInputError:
    return UserInputError("arguments", "an option that pytest rejects", "valid options", "see its message above")
