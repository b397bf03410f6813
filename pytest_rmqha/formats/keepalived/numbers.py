"""Gives a number that is not plain, such as ``60s``, the value that keepalived uses (lib/parser.c, vrrp_parser.c).

keepalived logs such a number as invalid, and starts. What it then uses depends on the keyword.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

_LEADING_DIGITS = re.compile(r"[+-]?\d{1,10}", re.ASCII)  # the 60 of 60s
_DECIMAL = re.compile(r"\d+(?:\.\d*)?|\.\d+", re.ASCII)  # 1, 0.5 or .5
_BLOCKS = ("global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group", "vrrp_track_process")

_COUNTS = ("garp_master_refresh", "down_timer_adverts", "rise", "fall", "quorum", "quorum_max", "weight")
"""The digits count, and the rest is ignored."""
_CHECK_TIMERS = ("interval", "timeout")
"""Like the counts. Newer versions also take a fraction, and read ``2s`` as 2 ms; the slower reading is the safe one."""
_TIMER_DEFAULTS = {"advert_int": "1", "preempt_delay": "0", "startup_delay": "0"}
"""With a unit, these are read as microseconds, which is either out of range or as good as no delay."""
_DEFAULT_PRIORITY = "100"
_HIGHEST_PRIORITY = 255


def normalise_numbers(block_kind: str, words: Sequence[str]) -> tuple[str, ...]:
    """Return a statement's words with its number as keepalived reads it. A weight can follow the name of a check."""
    index = 2 if len(words) > 2 and words[1] == "weight" else 1
    if block_kind not in _BLOCKS or index >= len(words) or "$" in words[index]:
        return tuple(words)
    keyword = words[index - 1].removeprefix("vrrp_")
    return (*words[:index], _read_number(keyword, words[index]), *words[index + 1 :])


def _read_number(keyword: str, word: str) -> str:
    digits = _LEADING_DIGITS.match(word)
    if keyword == "priority":
        is_valid = digits is not None and digits[0] == word and 1 <= int(word) <= _HIGHEST_PRIORITY
        return str(int(word)) if is_valid else _DEFAULT_PRIORITY
    if keyword in _TIMER_DEFAULTS:
        return word if _DECIMAL.fullmatch(word) else _TIMER_DEFAULTS[keyword]
    if digits and (keyword in _COUNTS or (keyword in _CHECK_TIMERS and not _DECIMAL.fullmatch(word))):
        return digits[0].removeprefix("+")
    return word
