"""Says which text a reader sees whatever the passwords are: our own words, and the names in the user's files.

A password can be such a text, as in ``auth_pass keepalived``. Masking it wherever it occurs would reveal it, and damage
ids and drafts. Any other password can only be itself, so it is masked everywhere.

Our own words are looked up in the source of the package, so that no list has to follow its messages.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache, lru_cache
from pathlib import Path

_PACKAGE = Path(__file__).parents[2]
_SUFFIXES_WITH_WORDS = (".py", ".html", ".sh", ".jsonl")
_WORDS = re.compile(r"[A-Za-z]+(?:[._ -][A-Za-z]+)*\d{0,3}")
"""Matches what may be a word, an id or a file name of ours, such as ``pause_minority`` or ``sha256``."""
_FIGURE = re.compile(r"20\d\d|[1-9]\d{1,2}00|[12]?567[12]|4369")
"""Matches a year, a round number, or a port of RabbitMQ."""
_GENERATED = re.compile(r"(?=.*[a-z])(?=.*[A-Z]).*[A-Za-z]\d+[A-Za-z]")
"""Matches what is no part of a name by chance, such as ``n3wS3cret``."""

_names: frozenset[str] = frozenset()


def learn_names(names: Iterable[str]) -> None:
    """Add names of hosts, files, queues and the like. A text that may be a secret must not be among them."""
    global _names  # noqa: PLW0603
    _names = _names.union(names)


def is_public(text: str, *, as_whole_word: bool) -> bool:
    """Return whether the text occurs in a name or in our own words."""
    return _is_in_names(text, _names, as_whole_word) or _is_own(text, as_whole_word)


def is_name(text: str) -> bool:
    """Return whether the text is a name in the user's files, or a word of one."""
    return _is_in_names(text, _names, True)


@lru_cache(maxsize=1024)
def _is_in_names(text: str, names: frozenset[str], as_whole_word: bool) -> bool:
    if _GENERATED.match(text):
        return text in names
    return any(text in name and _contains(name, text, as_whole_word) for name in names)


@lru_cache(maxsize=1024)
def _is_own(text: str, as_whole_word: bool) -> bool:
    if _WORDS.fullmatch(text):
        return _contains(_read_own_words(), text.lower(), as_whole_word)
    return _FIGURE.fullmatch(text) is not None


def _contains(text: str, part: str, as_whole_word: bool) -> bool:
    if not as_whole_word:
        return part in text
    literal = re.escape(part)
    return re.search(rf"{literal}(?!\w)(?<!\w{literal})", text) is not None  # a literal start makes the search fast


@cache
def _read_own_words() -> str:
    """Return the source in lower case. It is read only once a text has a password that looks like a word."""
    folders = [_PACKAGE]
    if (_PACKAGE.parent / "pyproject.toml").is_file():  # in a clone, the scenarios are beside the package
        folders.append(_PACKAGE.parent / "suites")
    sources = []
    for folder in folders:
        sources += [file.read_bytes() for file in folder.rglob("*") if file.suffix in _SUFFIXES_WITH_WORDS]
    return b"\n".join(sources).lower().decode("latin-1")
