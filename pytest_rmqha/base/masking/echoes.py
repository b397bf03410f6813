"""Finds a password in a program's output by its context: one that no file has, or one that is also a name or a word.

In "login of user 'orders' with 'orders' failed", only the second is the password.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from pytest_rmqha.base.masking.public import is_name
from pytest_rmqha.base.masking.quotable import is_quotable
from pytest_rmqha.base.masking.words import MASKED

_MAX_CONTEXT = 80  # characters before the word
_QUOTES = ("'", '"')
_ABOUT_CREDENTIALS = re.compile(r"(?i)pass(?!ed|ive)|pwd|secret|cookie|token|credential|log[ -]?in|auth|\bkey\b")
_BEFORE_VALUE = re.compile(
    r"""
    (?: ["'`=] | \S:
      | \b (?: with | using | is | was | got | pass\w* | pwd | secret | cookie | token | key ) :? \s
    ) \s* $
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Matches what introduces a value, as in ``'WORD'``, ``admin:WORD`` or ``with WORD``."""
_BEFORE_NAME = re.compile(
    r"""
    (?: user | name | login | v?host | queue | exchange | policy
      | node | server | backend | proxy | section | instance )
    [\s"'`<=:,]* $
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Matches what introduces a name, as in ``user 'WORD'``, ``"vhost": "WORD"`` or ``{username,<<"WORD">>}``."""
_ANNOUNCED = re.compile(
    r"""
    (?P<start> (?: passw(?:or)?d | passphrase | secret | token | (?<!\.) cookie ) (?: [ ] (?:is|was) )? (?: :?[ ]+ ) )
    (?: (?P<quote> ['"] ) (?P<quoted> [^'"\n]+ ) (?P=quote) | (?P<bare> [^\s'"/(\[{<] \S* ) )
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Matches ``password 'WORD'`` and ``token: WORD``, but also a sentence such as "password is too short"."""


def mask_echoes(text: str, passwords: Collection[str]) -> str:
    """Mask what is announced as a secret, and each password that is quoted or is the value of a credential."""
    text = _ANNOUNCED.sub(_mask_announced, text)
    for password in passwords:
        # Not a part of a path, an id or an address, such as /etc/WORD/, WORD.conf or rabbit@WORD
        text = re.sub(rf"(?<![\w./@-]){re.escape(password)}(?![\w/-]|\.\w)", _mask_if_value, text)
    return text


def _mask_announced(phrase: re.Match[str]) -> str:
    if phrase["quoted"]:
        return f"{phrase['start']}{phrase['quote']}{MASKED}{phrase['quote']}"
    word = phrase["bare"].rstrip(".,;:)]}'\"")
    may_continue_sentence = word.isalpha() and word.islower() and ":" not in phrase["start"]
    if may_continue_sentence or word.startswith(MASKED) or is_quotable(word):
        return phrase[0]
    return phrase["start"] + MASKED + phrase["bare"].removeprefix(word)


def _mask_if_value(word: re.Match[str]) -> str:
    context = word.string[max(0, word.start() - _MAX_CONTEXT) : word.start()].rpartition("\n")[2]
    # A program quotes a word of its input, as in "unknown keyword 'WORD'". Unless that is a name, it is the password.
    is_quoted = context.endswith(_QUOTES) and word.string.startswith(_QUOTES, word.end()) and not is_name(word[0])
    is_value = is_quoted or (_ABOUT_CREDENTIALS.search(context) and _BEFORE_VALUE.search(context))
    return MASKED if is_value and not _BEFORE_NAME.search(context) else word[0]
