"""Translates the words of a command into pytest's arguments: short options, and the path of a deployment."""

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


def expand_short_options(words: Sequence[str]) -> list[str]:
    """Replace ``--x VALUE`` with ``--rmq-x=VALUE``, up to ``--``. Without a series, ``--version`` remains pytest's."""
    found, rest = [], list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        name, equals, value = word.partition("=")
        option = SHORT.get(name.replace("--rmq-", "--", 1))
        if option is None or (word == "--version" and not (rest and rest[0][:1].isdigit())):
            found.append(word)
        elif not (equals or option.is_flag) and rest and not rest[0].startswith("-"):
            found.append(f"{option.option}={rest.pop(0)}")
        else:
            found.append(f"{option.option}{equals}{value}")
    return [*found, *rest]


def name_deployment(words: Sequence[str], pytest_options: Sequence[str]) -> list[str]:
    """Replace the path of a deployment with ``--rmq-deployment``. Raise UserInputError if a path is missing or ambiguous.

    ``words`` have been expanded. ``pytest_options`` precede them when pytest runs.
    """
    if {"--pyargs", "--version", "-V"} & set(words) or all(word.startswith("-") for word in words):
        return list(words)
    has_subject = any(word.partition("=")[0] in SUBJECTS for word in words) or bool(os.getenv("RMQ_DEPLOYMENT"))
    places = [place for place in _find_paths(words, pytest_options) if _is_deployment(words[place], has_subject)]
    if not places:
        return list(words)
    named = [words[place] for place in places]
    named += [word.partition("=")[2] for word in words if word.startswith("--rmq-deployment=")]
    if len(named) > 1:
        got = " and ".join(map(repr, named))
        remedy = "test each in a run of its own; list the Compose files of one project in its rmqha.yaml"
        raise UserInputError("deployment", got, "one deployment", remedy)
    return [f"--rmq-deployment={named[0]}", *words[: places[0]], *words[places[0] + 1 :]]


def _is_deployment(word: str, has_subject: bool) -> bool:
    path = Path(word.partition("::")[0]).expanduser()
    if not word.strip() or not path.exists():
        expected = "a deployment (a folder or a Compose file), or a path of tests"
        raise UserInputError("path", f"{word!r}, which does not exist", expected, "correct the path")
    if not path.is_dir():
        return "::" not in word and path.suffix not in (".py", ".txt", ".rst")
    has_tests = paths.has_tests(path)
    if has_tests and not has_subject and paths.has_deployment(path):
        if not paths.has_plugin_tests(path):
            return True
        remedy = f"write --deployment={word} to test it; to run its tests, name their files or add --topology=3node"
        raise UserInputError("path", f"{word}, with both tests and a deployment's files", "one of the two", remedy)
    return not has_tests


class _Word(str):
    """A word that keeps its identity in pytest's parser, even beside an equal one."""


class _Parsed(BaseException):
    """Ends pytest as soon as its parser knows the options of all installed plugins."""


def _find_paths(words: Sequence[str], pytest_options: Sequence[str]) -> list[int]:
    """Return the positions of the words that pytest reads as paths, and not as the values of options."""
    import pytest

    class Probe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_load_initial_conftests(self, parser: pytest.Parser) -> Generator[None, None, None]:
            parsed, unknown = parser.parse_known_and_unknown_args(marked)
            raise _Parsed([*parsed.file_or_dir, *(word for word in unknown if not word.startswith("-"))], unknown)
            yield

    marked = [_Word(word) for word in words]
    try:
        pytest.main([*pytest_options, "--assert=plain", *words], [Probe()])
    except _Parsed as parsed:
        found, unknown = parsed.args
        # An unknown option may be one of a conftest.py, and the next word its value.
        values = {n + 1 for n, word in enumerate(words) if word in unknown and word[:1] == "-" and "=" not in word}
        return [n for n, word in enumerate(marked) if n not in values and any(word is one for one in found)]
    raise _describe_rejection()


def refuse_unknown_options(words: Sequence[str], pytest_arguments: Sequence[str]) -> None:
    """Raise UserInputError for an option that pytest would refuse only after the images have been built.

    ``words`` have been expanded, and follow ``pytest_arguments``. A conftest.py is loaded only if no plugin knows an option.
    """
    own_options = {option.option for option in OPTIONS}
    if all(word.partition("=")[0] in own_options for word in words) and not os.getenv("PYTEST_ADDOPTS"):
        return

    import pytest

    class Probe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_load_initial_conftests(self, parser: pytest.Parser, args: list[str]) -> Generator[None, None, None]:
            if _list_unknown_options(parser, args):
                yield
            raise _Parsed(_list_unknown_options(parser, args))

    try:
        pytest.main([*pytest_arguments, "--assert=plain", *words], [Probe()])
    except _Parsed as parsed:
        (unknown,) = parsed.args
    else:
        raise _describe_rejection()
    if unknown:
        remedy = suggest(unknown[0].replace("--rmq-", "--", 1), SHORT, "see 'rmqha verify --help'")
        raise UserInputError("option", unknown[0], "an option of rmqha verify or of pytest", remedy)


def may_add_tests(words: Sequence[str]) -> bool:
    """Return whether pytest may collect other tests than the shipped ones."""
    if "--pyargs" in words or os.getenv("PYTEST_ADDOPTS"):
        return True
    return any(os.path.lexists(word.partition("::")[0]) for word in words)


def _list_unknown_options(parser: pytest.Parser, arguments: Sequence[str]) -> list[str]:
    """Return their names without the values, which may be secrets."""
    _, unknown = parser.parse_known_and_unknown_args(arguments)
    return [word.partition("=")[0] for word in unknown if word.startswith("-") and word != "--"]


def _describe_rejection() -> UserInputError:
    return UserInputError("arguments", "an option that pytest rejects", "valid options", "see its message above")
