"""File patterns as in glob(3), including braces, and the regular expressions of policies."""

from __future__ import annotations

import re
import warnings
from fnmatch import fnmatchcase
from functools import lru_cache
from pathlib import PurePosixPath

WILDCARD = re.compile(r"[*?\[{]")
MAX_PATTERNS = 1000
_INNERMOST = re.compile(r"\{([^{}]*)\}")


def expand_braces(pattern: str) -> list[str]:
    """Expand ``a{b,c}`` to ``ab`` and ``ac``. Raise ValueError if there are too many results."""
    found = [pattern]
    while any(_INNERMOST.search(one) for one in found):
        more: list[str] = []
        for one in found:
            braces = _INNERMOST.search(one)
            words = braces[1].split(",") if braces else [""]
            before, after = (one[: braces.start()], one[braces.end() :]) if braces else (one, "")
            more += [f"{before}{word}{after}" for word in words]
            if len(more) > MAX_PATTERNS:
                raise ValueError(f"the pattern expands to more than {MAX_PATTERNS} paths")
        found = list(dict.fromkeys(more))
    return found


def matches(path: str, pattern: str) -> bool:
    """Return whether an absolute path matches an absolute pattern without braces."""
    names, wanted = PurePosixPath(path).parts, PurePosixPath(pattern).parts
    return len(names) == len(wanted) and all(map(fnmatchcase, names, wanted))


@lru_cache(maxsize=MAX_PATTERNS)
def compile_policy_pattern(pattern: str) -> re.Pattern[str] | None:
    """Compile a policy pattern. Return None if Python rejects it or reads it unlike PCRE, as with ``[[:alpha:]]``."""
    try:
        with warnings.catch_warnings(action="error"):
            return re.compile(pattern)
    except (re.error, Warning):
        return None
