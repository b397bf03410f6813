"""File patterns as in glob(3), including braces."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from pathlib import PurePosixPath

MAX_PATTERNS = 1000
WILDCARD = re.compile(r"[*?\[{]")
"""Matches a character that makes a path a pattern, such as the star in ``conf.d/*.conf``."""
_INNERMOST_BRACES = re.compile(r"\{([^{}]*)\}")
"""Matches ``{b,c}`` in ``{a,{b,c}}``."""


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
