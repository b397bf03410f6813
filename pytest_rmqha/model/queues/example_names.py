"""Turns the regular expression of a policy into a text that it is likely to match."""

from __future__ import annotations

import re

from pytest_rmqha.model.queues.routing import ANY_WORD

MAX_ALTERNATIVES = 1000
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
_PLAIN_GROUP = re.compile(r"\((?:\?:)?([^()]*)\)\??")  # (orders|jobs), capturing both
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


def list_alternatives(pattern: str) -> list[str]:
    r"""Split a pattern into patterns without alternatives: ``^(a|b)\.|^c`` becomes ``^a\.``, ``^b\.`` and ``^c``."""
    pending = [_NEGATION_OR_FLAG.sub("", pattern)]
    alternatives: list[str] = []
    for _step in range(MAX_ALTERNATIVES):
        if not pending:
            break
        text = pending.pop()
        if group := _PLAIN_GROUP.search(text):
            pending += [text[: group.start()] + choice + text[group.end() :] for choice in group[1].split("|")]
        else:
            alternatives += text.split("|")
    return list(dict.fromkeys(alternatives))


def list_examples(pattern: str) -> list[str]:
    """Return a name that the pattern is likely to match for each of its alternatives."""
    examples = []
    for alternative in list_alternatives(pattern):
        is_open_ended = not alternative.endswith(("$", "*", "+"))
        examples.append(make_literal(alternative) + (ANY_WORD if is_open_ended else ""))
    return [example for example in examples if example]
