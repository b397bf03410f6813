"""File patterns as in glob(3), including braces, and the regular expressions of policies."""

from __future__ import annotations

import re
import warnings
from collections.abc import Set as AbstractSet
from fnmatch import fnmatchcase
from functools import cache
from pathlib import PurePosixPath

MAX_PATTERNS = 1000
WILDCARD = re.compile(r"[*?\[{]")
"""Matches a character that makes a path a pattern, such as the star in ``conf.d/*.conf``."""
_INNERMOST_BRACES = re.compile(r"\{([^{}]*)\}")
"""Matches ``{b,c}`` in ``{a,{b,c}}``."""
_LIST_OF_NAMES = re.compile(r"\^\(((?:[\w|:/@-]|\\[. ])*+)\)\$")
r"""Matches ``^(orders|mail\.out)$``, as ``rmqha fix`` writes it."""


def expand_braces(pattern: str) -> list[str]:
    """Expand ``a{b,c}`` to ``ab`` and ``ac``. Raise ValueError if there are too many results."""
    patterns = [pattern]
    while any(_INNERMOST_BRACES.search(partial) for partial in patterns):
        expanded: list[str] = []
        for partial in patterns:
            expanded += _expand_innermost_braces(partial)
            if len(expanded) > MAX_PATTERNS:
                raise ValueError(f"the pattern expands to more than {MAX_PATTERNS} paths")
        patterns = list(dict.fromkeys(expanded))
    return patterns


def _expand_innermost_braces(pattern: str) -> list[str]:
    braces = _INNERMOST_BRACES.search(pattern)
    if braces is None:
        return [pattern]
    before = pattern[: braces.start()]
    after = pattern[braces.end() :]
    return [before + word + after for word in braces[1].split(",")]


def matches(path: str, pattern: str) -> bool:
    """Return whether an absolute path matches an absolute pattern without braces."""
    path_parts = PurePosixPath(path).parts
    pattern_parts = PurePosixPath(pattern).parts
    return len(path_parts) == len(pattern_parts) and all(map(fnmatchcase, path_parts, pattern_parts))


@cache  # each is tried on every queue, so a cache that cannot hold them all would never be hit
def compile_policy_pattern(pattern: str) -> re.Pattern[str] | None:
    """Compile a policy pattern. Return None if Python rejects it or reads it unlike PCRE, as with ``[[:alpha:]]``."""
    try:
        with warnings.catch_warnings(action="error"):
            return re.compile(pattern)
    except (re.error, Warning, RecursionError, OverflowError):
        return None


def select_matching(pattern: str, names: AbstractSet[str]) -> AbstractSet[str]:
    """Return the names that a policy pattern matches. One that cannot be compiled is assumed to match all."""
    if listed := _LIST_OF_NAMES.fullmatch(pattern):  # the number of such policies grows with that of the queues
        return names & set(listed[1].replace("\\", "").split("|"))
    compiled = compile_policy_pattern(pattern)
    return set(filter(compiled.search, names)) if compiled else names
