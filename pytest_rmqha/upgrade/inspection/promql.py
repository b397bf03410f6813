"""Finds the names of the metrics in a PromQL expression. It does not validate the expression."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

WORD = re.compile(
    r"""
      \#[^\n]*                # a comment
    | "(?:[^"\\]|\\.)*+"?     # "text"
    | '(?:[^'\\]|\\.)*+'?     # 'text'
    | `[^`]*`?                # `text`
    | [\w:]+                  # rabbitmq_queues, job:backlog:sum or 5m
    | [=!]~ | != | \S         # an operator or a bracket
    """,
    re.VERBOSE | re.DOTALL,
)
NAME = re.compile(r"[A-Za-z_:][\w:]*")  # rabbitmq_queues
QUOTES = "\"'`"
BEFORE_LABELS = ("by", "without", "on", "ignoring", "group_left", "group_right")


@dataclass(frozen=True)
class MetricSelection:
    """What an expression selects. Besides the metrics, ``names`` has PromQL's own words, such as ``rate``."""

    names: frozenset[str]
    has_pattern: bool
    """Whether it also selects metrics without naming them, as in ``{__name__=~"rabbitmq_.*"}``."""


def find_selection(expression: str) -> MetricSelection:
    words = [word for word in WORD.findall(expression) if not word.startswith("#")]
    pairs = pairwise(["", *words])
    names = set()
    has_pattern = False
    for previous, word in pairs:
        if word == "(" and previous.lower() in BEFORE_LABELS:
            _take_list(pairs, ")")
        elif word == "{":
            for matcher in _take_list(pairs, "}"):
                match matcher:
                    case [name] | ["__name__", "=", name]:
                        names.add(name)
                    case ["__name__", *_]:
                        has_pattern = True
        elif NAME.fullmatch(word):
            names.add(word)
    return MetricSelection(frozenset(names), has_pattern)


def _take_list(pairs: Iterator[tuple[str, str]], closing_bracket: str) -> list[list[str]]:
    """Consume a list with commas up to its closing bracket, and return the words of each item without quotes."""
    items: list[list[str]] = [[]]
    for _, word in pairs:
        if word == closing_bracket:
            break
        if word == ",":
            items.append([])
        else:
            items[-1].append(word.strip(QUOTES))
    return items
