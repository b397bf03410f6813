"""Says whether an error may quote text that it refuses. In a damaged file, no keyword shows what is a secret."""

from __future__ import annotations

import difflib
import re
from collections.abc import Sequence

from pytest_rmqha.base.masking.public import is_public
from pytest_rmqha.base.masking.words import MASKED

MAX_PUNCTUATED_LENGTH = 4  # a shorter password is masked nowhere but in its place
MAX_EXTRA_CHARACTERS = 2
MIN_SIMILARITY = 0.7
_ABOUT_CREDENTIALS = re.compile(r"(?i)pass|pwd|secret|cookie|token|credential|auth")
_WORD = re.compile(r"[^\s_./:,-]+")
"""Matches "max" and "outage" in ``max_outage``."""
_SHORT_OR_AMOUNT = re.compile(r"[A-Za-z]{1,3}\d{0,2}|[+~]?\d{1,5}[A-Za-z%]{0,3}")
"""Matches ``mq1``, ``G99`` or ``500ms``."""
_PUNCTUATION = "\"'`()[]{}<>,.:;"
_PLACE = re.compile(r"(?:/[\w.@-]+){2,}(?::\d+)*|[\w./-]+\.(?:ya?ml|ini|json|env)(?::\d+)*")
"""Matches ``/srv/mq/hosts:3`` and ``compose.yaml``."""


def is_quotable(text: str, *, key: str = "") -> bool:
    """Return whether the text has only amounts, short ids and words that a reader sees anyway."""
    words = _WORD.findall(text)
    if _ABOUT_CREDENTIALS.search(key) or any(_ABOUT_CREDENTIALS.search(word) for word in words[:-1]):
        return False
    if len(text) <= MAX_PUNCTUATED_LENGTH:
        return True
    return all(_SHORT_OR_AMOUNT.fullmatch(word) or is_public(word, as_whole_word=True) for word in words)


def mask_unquotable(message: str, *, known_keys: Sequence[str] = ()) -> str:
    """Return a message on one line, and mask the words that it may have taken from a damaged file.

    A misspelling of one of ``known_keys`` is shown, because the reader has to find it.
    """
    words = []
    key = ""
    for word in message.split():
        core = word.strip(_PUNCTUATION)
        is_shown = not core or _PLACE.fullmatch(core) or is_quotable(core, key=key)
        is_misspelt_key = not key and any(is_misspelling(core, known) for known in known_keys)
        words.append(word if is_shown or is_misspelt_key else word.replace(core, MASKED))
        key = word if word.endswith((":", "=")) else ""
    return " ".join(words)


def is_misspelling(text: str, intended: str) -> bool:
    """Return whether the text is so close to a word of ours that it has no room for a secret."""
    if len(text) > len(intended) + MAX_EXTRA_CHARACTERS:
        return False
    return difflib.SequenceMatcher(None, text.lower(), intended.lower()).ratio() >= MIN_SIMILARITY
