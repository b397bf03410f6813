"""Asks pytest's own parser what the words of a command line mean.

Only pytest knows which options exist and which take a value: in ``-k smoke prod``, just ``prod`` is a path. Its parser
is complete only once it has loaded its plugins. Each function here therefore starts pytest with a small *probe* plugin,
which queries the parser and raises the answer as ``_ParsingFinished``. That ends pytest before it collects any test.
"""

from __future__ import annotations

from collections.abc import Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from pytest_rmqha.errors import UserInputError

if TYPE_CHECKING:
    import pytest


class _Word(str):
    """A word that is an object of its own, so that ``is`` tells the two in ``-k prod prod`` apart after parsing."""


@dataclass(frozen=True)
class PytestOptions:
    """The long options that pytest and its plugins define, and those of a command line that none of them defines."""

    known: Sequence[str]
    unknown: Sequence[str]


class _ParsingFinished(BaseException):
    """Ends pytest as soon as its parser knows the options of all installed plugins."""

    def __init__(self, *, unknown: Sequence[str], operands: Sequence[str] = (), known: Sequence[str] = ()) -> None:
        super().__init__()
        self.unknown = unknown
        self.operands = operands
        self.known = known


def _start_pytest(arguments: Sequence[str], probe: object) -> _ParsingFinished:
    """Return the answer of the probe. Raise UserInputError if pytest rejects the arguments before it calls that."""
    import pytest

    class RejectionProbe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_cmdline_parse(self) -> Generator[None, pytest.Config, pytest.Config]:
            try:
                return (yield)
            except pytest.UsageError as error:  # pytest would print it, with its usage and the paths of our files
                reason = str(error).rpartition(": error: ")[2].partition("\n")[0]
                raise _describe_rejection(reason, "correct or omit that option") from None

    try:
        pytest.main(list(arguments), [probe, RejectionProbe()])
    except _ParsingFinished as parsed:
        return parsed
    raise _describe_rejection("it has ended early", "see its message above")


def find_path_positions(words: Sequence[str], pytest_options: Sequence[str]) -> list[int]:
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

    parsed = _start_pytest([*pytest_options, "--assert=plain", *words], PathProbe())
    return _locate_operands(distinct_words, parsed)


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


def read_options(words: Sequence[str], pytest_arguments: Sequence[str]) -> PytestOptions:
    """Start pytest, and return its options, and those of the words that neither a plugin nor a conftest.py defines."""
    import pytest

    from pytest_rmqha.plugin.pytest_internals import list_long_options

    class OptionProbe:
        @pytest.hookimpl(wrapper=True, tryfirst=True)
        def pytest_load_initial_conftests(self, parser: pytest.Parser, args: list[str]) -> Generator[None, None, None]:
            if _list_unknown_options(parser, args):
                yield  # pytest loads the conftest.py files, which may add these options
            raise _ParsingFinished(unknown=_list_unknown_options(parser, args), known=list_long_options(parser))

    parsed = _start_pytest([*pytest_arguments, "--assert=plain", *words], OptionProbe())
    return PytestOptions(known=parsed.known, unknown=parsed.unknown)


def _list_unknown_options(parser: pytest.Parser, arguments: Sequence[str]) -> list[str]:
    """Return the names of the options that the parser does not know, without their values, which may be secrets."""
    _, unknown = parser.parse_known_and_unknown_args(arguments)
    return [word.partition("=")[0] for word in unknown if word.startswith("-") and word != "--"]


def _describe_rejection(reason: str, remedy: str) -> UserInputError:
    return UserInputError("arguments", f"an option that pytest rejects ({reason})", "valid options", remedy)
