"""File patterns as glob(3) takes them: ``*``, ``?``, ``[a-z]`` within one part of a path, and braces; and those of policies. Pure."""

from __future__ import annotations

import re
import warnings
from fnmatch import fnmatchcase
from functools import lru_cache
from pathlib import PurePosixPath

WILD = re.compile(r"[*?\[{]")
MOST = 1000
_INNERMOST = re.compile(r"\{([^{}]*)\}")


def without_braces(pattern: str) -> list[str]:
    """``a{b,c}`` as ``ab`` and ``ac``, in this order; ValueError where that makes more than a thousand."""
    found = [pattern]
    while any(_INNERMOST.search(one) for one in found):
        more: list[str] = []
        for one in found:
            braces = _INNERMOST.search(one)
            words = braces[1].split(",") if braces else [""]
            before, after = (one[: braces.start()], one[braces.end() :]) if braces else (one, "")
            more += [f"{before}{word}{after}" for word in words]
            if len(more) > MOST:
                raise ValueError(f"a pattern that stands for more than {MOST}")
        found = list(dict.fromkeys(more))
    return found


def matches(path: str, pattern: str) -> bool:
    """Whether an absolute path is one that an absolute pattern without braces stands for."""
    names, wanted = PurePosixPath(path).parts, PurePosixPath(pattern).parts
    return len(names) == len(wanted) and all(map(fnmatchcase, names, wanted))


@lru_cache(maxsize=MOST)
def of_policy(pattern: str) -> re.Pattern[str] | None:
    """A policy's pattern; None where Python can't read it, or not as RabbitMQ's PCRE does: ``[[:alpha:]]`` is a class there."""
    try:
        with warnings.catch_warnings(action="error"):
            return re.compile(pattern)
    except (re.error, Warning):
        return None
