"""Matches the regular expressions that users write, in bounded time. ``re`` is only for the project's own."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection, Sequence
from collections.abc import Set as AbstractSet
from functools import cache, partial
from typing import TypeVar

import regex

from pytest_rmqha.errors import UserInputError

RESERVE = 1.0
"""Seconds of processor time by which a pattern may exceed its allowances."""
ALLOWANCE = 0.0001
"""Seconds of processor time for each text. An ordinary match takes a hundredth of that."""
LEAST_RESERVE = 0.005
"""Seconds that are left even after a pause for garbage collection, which is charged to the pattern."""
MARGIN = 1.25
"""How much more time an attempt is given than it should need to spend the budget."""
MAX_SLOWDOWN = 10
"""The most by which one attempt is taken to have been slowed down by other processes."""
BATCH_SIZE = 200
MAX_UNROLLED_LENGTH = 1_000_000
SIMPLIFY = "simplify it: a repeated group that itself repeats or has alternatives, such as (a|aa)+, is the usual cause"

_LIST_OF_NAMES = re.compile(r"\^\(((?:[\w|:/@-]|\\[. ])*+)\)\$")
r"""Matches ``^(orders|mail\.out)$``, as ``rmqha fix`` writes it."""
_LITERAL_START = re.compile(r"\^((?:(?:[\w:/-]|\\\.)(?![*?{]))*)")
r"""Captures ``orders\.`` in ``^orders\.\d+``, and ``order`` in ``^orders?``."""
_ESCAPE = r"\\[NpP]\{|\\."  # \d, or the start of \p{L}
_LITERAL_BRACE = re.compile(rf"({_ESCAPE})|\{{(?!\d*+,?\d*+\}})", re.DOTALL)
"""Matches an escape, or the first brace of ``{e}``, which the library would take for a request to match fuzzily."""
_TOKEN = re.compile(r"\\.|\[\^?+\]?+(?:\\.|[^]\\[])*+\]|\{(?P<least>\d{1,10})(?:,\d*)?\}|\S", re.DOTALL)
r"""Matches ``\d``, ``[a-z]``, ``{2,5}`` or one character."""

_Result = TypeVar("_Result")


class PatternTimeout(UserInputError):
    """A pattern takes too long, so it is unknown what it matches."""


class UserPattern:
    """A regular expression that has a budget of time. Once that is spent, each use raises PatternTimeout at once."""

    def __init__(self, pattern: str) -> None:
        self.pattern = pattern
        self._start = _find_literal_start(pattern)
        self._reserve = RESERVE
        self._compiled: regex.Pattern[str] | None = None
        if not _is_too_long_unrolled(pattern):
            self._compiled = regex.compile(_LITERAL_BRACE.sub(lambda match: match[1] or r"\{", pattern))

    @property
    def has_timed_out(self) -> bool:
        return self._compiled is None

    @property
    def groups(self) -> int:
        return self._get_compiled().groups

    def search(self, text: str) -> bool:
        """Return whether it matches anywhere in the text."""
        compiled = self._get_compiled()
        if not text.startswith(self._start):
            return False
        return self._run(lambda timeout: compiled.search(text, timeout=timeout, concurrent=False)) is not None

    def select(self, texts: Collection[str]) -> set[str]:
        """Return the texts in which it matches. This is several times faster than to search each of them."""
        compiled = self._get_compiled()
        candidates = [text for text in texts if text.startswith(self._start)]
        matching: set[str] = set()
        for first in range(0, len(candidates), BATCH_SIZE):
            batch = candidates[first : first + BATCH_SIZE]
            matching.update(self._run(partial(_search_each, compiled, batch), len(batch)))
        return matching

    def find_all(self, text: str) -> list[str]:
        """Return each match, or its group if the pattern has one. It must not have several."""
        compiled = self._get_compiled()
        return self._run(lambda timeout: compiled.findall(text, timeout=timeout, concurrent=False))

    def _get_compiled(self) -> regex.Pattern[str]:
        if self._compiled is None:
            raise self._make_timeout()
        return self._compiled

    def _run(self, match: Callable[[float], _Result], text_count: int = 1) -> _Result:
        """Call ``match`` with a timeout.

        The library's timeout also counts the time of other processes and threads. Only this thread's time is charged
        here, and an attempt that was given too little of it is repeated, so a busy machine gets the same answer.
        """
        budget = self._reserve + ALLOWANCE * text_count
        timeout = budget * MARGIN
        while True:
            began = time.thread_time()
            try:
                result = match(timeout)
            except (TimeoutError, MemoryError) as error:
                spent = time.thread_time() - began
                if isinstance(error, MemoryError) or spent >= budget:
                    self._compiled = None
                    raise self._make_timeout() from None
                timeout *= MARGIN * budget / max(spent, budget / MAX_SLOWDOWN)
            else:
                remaining = budget - (time.thread_time() - began)
                self._reserve = min(RESERVE, max(LEAST_RESERVE, remaining))
                return result

    def _make_timeout(self) -> PatternTimeout:
        expected = f"one that can be matched within {RESERVE:g} s, so it is not checked"
        return PatternTimeout("regular expression", self.pattern, expected, SIMPLIFY)


def _search_each(compiled: regex.Pattern[str], texts: Sequence[str], timeout: float) -> list[str]:
    deadline = time.monotonic() + timeout
    matching = []
    for text in texts:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError
        if compiled.search(text, timeout=remaining, concurrent=False):
            matching.append(text)
    return matching


def _find_literal_start(pattern: str) -> str:
    """Return the text with which every match begins. Alternatives and flags could change that, so they give none."""
    start = _LITERAL_START.match(pattern)
    if start is None or "|" in pattern or "(?" in pattern:
        return ""
    return start[1].replace("\\", "")


def _is_too_long_unrolled(pattern: str) -> bool:
    """Return whether a pattern such as ``((a{999}){999}){999}`` would exhaust the memory.

    The library writes out the least number of each repetition when it compiles, and has no timeout for that.
    """
    length = 0
    last_item = 0
    group_starts = []
    for token in _TOKEN.finditer(pattern):
        if token[0] == "(":
            group_starts.append(length)
        elif token[0] == ")" and group_starts:
            last_item = length - group_starts.pop()
        elif token[0] == "+" or token["least"]:
            length += last_item * int(token["least"] or 1)
        else:
            last_item = 1
            length += 1
        if length > MAX_UNROLLED_LENGTH:
            return True
    return False


@cache  # a pattern is tried on every queue, and must have one budget for all of them
def compile_pattern(pattern: str) -> UserPattern:
    """Compile a pattern in the syntax of Python or, mostly, of PCRE. Raise ValueError if it cannot be read."""
    try:
        return UserPattern(pattern)
    except (regex.error, RecursionError, OverflowError, KeyError) as error:  # KeyError: flags that exclude each other
        raise ValueError(str(error)) from None


def match_name(pattern: str, name: str) -> bool | None:
    """Return whether a pattern matches anywhere in a name, or None if it cannot be read or has timed out."""
    try:
        return compile_pattern(pattern).search(name)
    except (ValueError, PatternTimeout):
        return None


def select_names(pattern: str, names: AbstractSet[str]) -> AbstractSet[str] | None:
    """Return the names that a pattern matches, or None if it cannot be read or has timed out."""
    if listed := _LIST_OF_NAMES.fullmatch(pattern):  # the number of such policies grows with that of the queues
        return names & set(listed[1].replace("\\", "").split("|"))
    try:
        return compile_pattern(pattern).select(names)
    except (ValueError, PatternTimeout):
        return None


def has_timed_out(pattern: str) -> bool:
    try:
        return compile_pattern(pattern).has_timed_out
    except ValueError:
        return False


def is_checked(pattern: str) -> bool:
    """Return whether a pattern can be read, and has not timed out so far."""
    try:
        return not compile_pattern(pattern).has_timed_out
    except ValueError:
        return False
