"""Turns the regular expression of a policy into a text that it is likely to match."""

from __future__ import annotations

import re

from pytest_rmqha.model.queues.routing import ANY_WORD

_NEGATION_OR_FLAG = re.compile(
    r"""
    \( \? <? !                       # a negative look-ahead or look-behind, such as (?!amq\.),
    (?: [^()] | \( [^()]* \) )* \)   # which may contain one level of groups
  | \( \?i \)                        # the flag (?i)
    """,
    re.VERBOSE,
)
_GROUP = re.compile(
    r"""
    \( (?: \?: )?   # the start of (orders|jobs) or (?:orders|jobs)
    ( [^|()]* )     # its first alternative, which is kept
    [^()]* \) \??   # the rest, and a question mark after the group
    """,
    re.VERBOSE,
)
_OTHER_ALTERNATIVES = re.compile(r"\|.*")  # |jobs
_ANY_TEXT = re.compile(
    r"""
    (?<! \\ ) \. [*+] \??    # .* or .+? with an unescaped dot
  | \\w [*+]                 # \w+
  | \[ \^ [^]]* \] [*+]?     # [^.]+
    """,
    re.VERBOSE,
)
_DIGIT = re.compile(r"\\d")  # \d
_CHARACTER_CLASS = re.compile(r"\[\\?(.)[^]]*\]")  # [a-z], capturing "a"
_OPERATOR = re.compile(r"[\\^$*+?]")  # ^ or $


def make_literal(pattern: str) -> str:
    r"""Replace the syntax of a pattern with examples: ``^(orders|jobs)\.\d+$`` becomes ``orders.1``.

    This covers only the usual syntax, so the caller must check that the pattern matches the result.
    """
    text = _NEGATION_OR_FLAG.sub("", pattern)
    text = _GROUP.sub(r"\1", text)
    text = _OTHER_ALTERNATIVES.sub("", text)
    text = _ANY_TEXT.sub(ANY_WORD, text)
    text = _DIGIT.sub("1", text)
    text = _CHARACTER_CLASS.sub(r"\1", text)
    return _OPERATOR.sub("", text)
