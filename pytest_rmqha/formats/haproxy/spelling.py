"""Recognises the slips in haproxy.cfg whose meaning is evident, although HAProxy refuses or warns of them.

The parser reads such a line as it is meant, so that one slip neither hides other defects nor invents any.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Sequence
from functools import lru_cache

COMMON_HEADINGS = ("global", "defaults", "frontend", "backend", "listen")
_LEAST_SIMILARITY = 0.8
"""Of HAProxy's own keywords, ``use_backend`` is the closest to a heading, with 0.78."""
_KEYWORD = re.compile(r"[A-Za-z][A-Za-z_.-]*")
_KEYWORDS_OF_TWO_WORDS = ("option", "timeout", "mode", "balance", "tcp-check", "http-check")
_CHECK_OPTIONS = ("check", "inter", "fall", "rise", "port")
_OPTIONS_WITH_NAME = ("cookie", "track", "resolvers", "healthcheck")
_TIMED_OPTIONS = ("inter", "fastinter", "downinter", "agent-inter", "slowstart")
_FIRST_OPTION = {"default-server": 1, "server": 3, "server-template": 4}
NUMBER_WITH_UNIT = re.compile(r"\d+(?:us|ms|[smhd])")
"""Matches the ``5s`` of ``5sec``. HAProxy warns of what follows, and ignores it (parse_time_err in src/tools.c)."""


def correct_keyword(words: Sequence[str], *, is_indented: bool) -> list[str]:
    """Return the words with the keyword as it is meant: ``listen`` for ``Listen`` or ``lisen``."""
    corrected = list(words)
    if not words or not _KEYWORD.fullmatch(words[0]):
        return corrected
    corrected[0] = words[0].lower()
    if not is_indented and len(words) <= 2:
        corrected[0] = _correct_heading(corrected[0])
    if corrected[0] in _KEYWORDS_OF_TWO_WORDS and len(words) > 1 and _KEYWORD.fullmatch(words[1]):
        corrected[1] = words[1].lower()
    for index in range(_FIRST_OPTION.get(corrected[0], len(words)), len(words)):
        if words[index].lower() in _CHECK_OPTIONS and words[index - 1] not in _OPTIONS_WITH_NAME:
            corrected[index] = words[index].lower()
    return corrected


@lru_cache(maxsize=256)
def _correct_heading(word: str) -> str:
    similar = difflib.get_close_matches(word, COMMON_HEADINGS, n=1, cutoff=_LEAST_SIMILARITY)
    return similar[0] if similar else word


def list_duration_indexes(words: Sequence[str]) -> list[int]:
    """Return the positions of the durations in a timeout, or in the options of a server."""
    if len(words) > 2 and words[0] == "timeout":
        return [2]
    if not words or words[0] not in _FIRST_OPTION:
        return []
    options = range(_FIRST_OPTION[words[0]], len(words) - 1)
    return [index + 1 for index in options if words[index] in _TIMED_OPTIONS]


def correct_durations(words: Sequence[str]) -> list[str]:
    """Return the words with each unit as it is meant: ``5s`` for ``5S`` or ``5sec``."""
    corrected = list(words)
    for index in list_duration_indexes(words):
        duration = NUMBER_WITH_UNIT.match(words[index]) or NUMBER_WITH_UNIT.match(words[index].lower())
        if duration:
            corrected[index] = duration[0]
    return corrected
