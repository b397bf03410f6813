"""Says in our own words what is wrong with a YAML text.

The parsers' messages are never shown. They quote aliases, tags and characters, and a password that begins with ``*``
or ``!`` is read as such.
"""

from __future__ import annotations

import re
from typing import NamedTuple

import yaml

_QUOTE_VALUE = "put the value in single quotes"
_CHECK_INDENTATION = f"align the line with its neighbours, or {_QUOTE_VALUE}"


class SyntaxProblem(NamedTuple):
    found: str
    remedy: str


_PROBLEMS = {
    "mapping values are not allowed": SyntaxProblem(
        "a colon where no key can end", f"correct the indentation, or {_QUOTE_VALUE} if it contains a colon"
    ),
    "(sequence entries|mapping keys) are not allowed": SyntaxProblem("a misplaced dash or ?", _CHECK_INDENTATION),
    "find expected ':'": SyntaxProblem("a key without a colon", "write the entry as KEY: VALUE"),
    "',' or ']'": SyntaxProblem("a list that does not end", "separate its entries with commas, and close it with ]"),
    "',' or '}'": SyntaxProblem("a mapping that does not end", "separate its entries with commas, and close it with }"),
    "escape|hexdecimal": SyntaxProblem("an unknown escape between double quotes", _QUOTE_VALUE),
    "quoted scalar": SyntaxProblem("a quote that does not end", "close it"),
    "alias|anchor": SyntaxProblem("an invalid alias or anchor", f"correct it, or {_QUOTE_VALUE} if it has * or &"),
    r"\btag\b": SyntaxProblem("an invalid tag", f"remove it, or {_QUOTE_VALUE} if it begins with !"),
    "cannot start any token": SyntaxProblem("a character that cannot begin a value", _QUOTE_VALUE),
    "block scalar": SyntaxProblem("text after | or >", f"begin it on the next line, or {_QUOTE_VALUE}"),
    "single document": SyntaxProblem("a second document", "remove it"),
    "unhashable key": SyntaxProblem("a list or a mapping as a key", _QUOTE_VALUE),
    "block (mapping|collection)": SyntaxProblem("text that continues no entry", _CHECK_INDENTATION),
}
"""By a pattern for the message of PyYAML or libyaml. The first that matches counts."""
_OTHER_PROBLEM = SyntaxProblem("a syntax error", f"check the brackets and the indentation, or {_QUOTE_VALUE}")


def locate_error(error: yaml.MarkedYAMLError) -> tuple[int, int]:
    """Return the line and the column."""
    mark = error.problem_mark or error.context_mark
    if "find expected ':'" in str(error.problem):  # it is noticed only at the next entry
        mark = error.context_mark or mark
    return (mark.line + 1, mark.column + 1) if mark else (1, 1)


def describe_error(error: yaml.MarkedYAMLError) -> SyntaxProblem:
    """Return the problem. The remedy names the line of an unfinished construct, if that is an earlier one."""
    message = f"{error.context} {error.problem}"
    problem = next((problem for pattern, problem in _PROBLEMS.items() if re.search(pattern, message)), _OTHER_PROBLEM)
    line, _column = locate_error(error)
    if error.context_mark and error.context_mark.line + 1 < line and "block" not in str(error.context):
        return problem._replace(remedy=f"{problem.remedy} (see also line {error.context_mark.line + 1})")
    return problem
