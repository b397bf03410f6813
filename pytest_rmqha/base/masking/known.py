"""Holds the secrets that this process has seen. All output passes through ``masked``, ``clean`` or ``clean_log``.

The set is global because messages are created in places that have no access to the configuration.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from pytest_rmqha.base.masking.echoes import mask_echoes
from pytest_rmqha.base.masking.values import Values, join_alternatives
from pytest_rmqha.base.masking.words import MASKED, find_secrets_in_data, redact

_LINE_BREAK = r"(?:\s|\\+[nr])"  # real, or escaped as in JSON
_KEY_HEADER = r"(?:Proc-Type|DEK-Info):[ ]*[\w,*-]+"  # of an encrypted key: "Proc-Type: 4,ENCRYPTED"
_PRIVATE_KEY = re.compile(
    rf"""
    ( -----BEGIN[ ] [A-Z0-9 ]* PRIVATE[ ]KEY----- )               # the heading, which stays visible
    (?: {_LINE_BREAK}+ (?: {_KEY_HEADER} | \*+ ) )*               # a line that a known key shares is already masked
    (?: {_LINE_BREAK}+ [\w+/=]{{16,}} )+                          # lines of base64, such as MIIEvQIBADANBgkqhkiG9w0B
    (?: {_LINE_BREAK}+ [\w+/=]+ (?= {_LINE_BREAK}* -----END ) )?  # a shorter last line
    """,
    re.VERBOSE,
)
_WHITE_SPACE = re.compile(r"\s")
_MAX_READINGS = 1000

_known = Values(())
_opaque = Values(())
"""Opaque words of the user's files that look like tokens. Unlike a known secret, one may be a harmless name."""
_phrases: dict[str, str] = {}
"""The masked form of each command or statement with opaque text. A plain word is masked only within its phrase."""
_exempt: set[str] = set()
"""Paths, which are not masked by value."""


def learn(values: Iterable[str]) -> None:
    """Add values to the set of masked secrets."""
    global _known  # noqa: PLW0603
    combined = Values(_known.given | set(values))
    if combined.given != _known.given:
        _known = combined


def learn_opaque(phrases: Mapping[str, str], tokens: Iterable[str]) -> None:
    """Add text of the user's files that is not known to be harmless."""
    global _opaque, _phrases  # noqa: PLW0603
    combined = _phrases | dict(phrases)
    _phrases = {phrase: combined[phrase] for phrase in sorted(combined, key=len, reverse=True)}
    _opaque = Values(_opaque.known | set(tokens))


def mask_opaque(text: str) -> str:
    """Mask the opaque text of the user's files, wherever the text quotes it."""
    for phrase, masked_phrase in _phrases.items():
        if phrase in text:
            parts = re.split(rf"(?<!\w){re.escape(phrase)}(?!\w)", text)
            text = masked_phrase.join(parts)
    return _mask_outside_exempt(text, _opaque.masked)


def list_exempt(text: str) -> list[str]:
    """Return the exempt paths in a text. A line break within one would end its exemption."""
    return [path for path in tuple(_exempt) if path in text]


def exempt_path(path: str | Path) -> None:
    """Keep a path of the user's files intact.

    Masking a part of a known path would reveal that this part is a secret.
    """
    _exempt.add(str(path))


def _mask_outside_exempt(text: str, mask: Callable[[str], str]) -> str:
    """Apply ``mask`` to the text between the exempt phrases. One that is a secret, or a part of one, is not exempt."""
    masked_text = mask(text)
    if masked_text == text:
        return text

    # The set is copied, because another thread may add to it.
    damaged = [phrase for phrase in tuple(_exempt) if phrase in text and mask(phrase) != phrase]
    phrases = [phrase for phrase in damaged if not _is_part_of_secret(phrase)]
    if not phrases:
        return masked_text
    return _mask_between(text, phrases, mask)


def _mask_between(text: str, phrases: Sequence[str], mask: Callable[[str], str]) -> str:
    whole_phrase = rf"(?<![\w-])({join_alternatives(phrases)})(?![\w-])"  # /srv/mq in /srv/mq/a, not in /srv/mq-2
    parts = re.split(whole_phrase, text)  # text, phrase, text, and so on
    for index in range(0, len(parts), 2):
        parts[index] = mask(parts[index])
    return "".join(parts)


def _is_part_of_secret(phrase: str) -> bool:
    return any(phrase in secret for secret in _known.known)


def list_known() -> list[str]:
    """Return the secrets, for another process that prints or saves this one's output, and may not know the names."""
    return list(_known.known.difference(_known.list_public()) | _opaque.known)


def list_public_secrets(text: str | None = None) -> list[str]:
    """Return the secrets that are also names or words of ours: those that the text has, or else all."""
    return _known.list_public(text)


def list_readings(stored: str) -> list[str]:
    """Return a stored text, and what it may have been if a name or a word in it was masked as a password."""
    first, *later_parts = stored.split(MASKED)
    if not later_parts:
        return [stored]
    choices = itertools.product([MASKED, *list_public_secrets()], repeat=len(later_parts))
    readings = []
    for words in itertools.islice(choices, _MAX_READINGS):
        readings.append(first + "".join(word + part for word, part in zip(words, later_parts, strict=True)))
    return readings


def learn_environment(environment: Mapping[str, str], arguments: Sequence[str] = ()) -> None:
    """Learn the secrets in the environment and the command line, including variables such as PYTEST_ADDOPTS."""
    learn(find_secrets_in_data(dict(environment)))
    # Only neighbours are joined. As one line, a path that ends in "script" and a later "-p PLUGIN" look like a check
    # with a password.
    pairs = itertools.pairwise(arguments)
    options_with_values = [f"{option} {value}" for option, value in pairs if option.startswith("-")]
    learn(find_secrets_in_data([*arguments, *options_with_values]))


def masked(text: str) -> str:
    """Mask private keys, opaque text and known secrets, except plain words. This is safe for any text, even code."""
    return mask_known(mask_opaque(text))


def mask_known(text: str) -> str:
    """Mask private keys and known secrets only. A script of ours may share a command with one of the user's."""
    text = _mask_outside_exempt(text, _known.mask_distinctive)
    if "PRIVATE KEY" in text:
        text = _PRIVATE_KEY.sub(rf"\1{MASKED}", text)
    return text


def clean(text: str) -> str:
    """Mask the known secrets and opaque text in a message, and every value after a keyword such as "password"."""
    return _mask_secrets(mask_opaque(_redact_lines(text)))


def clean_log(text: str) -> str:
    """Mask a program's output. Unlike a message of ours, it may echo a password that is also a name or a word."""
    cleaned = clean(text)
    return mask_echoes(cleaned, _known.list_public(cleaned))


def has_secret(text: str) -> bool:
    """Return whether the text has a secret for certain, and not just opaque text."""
    return _mask_secrets(_redact_lines(text)) != text


def _redact_lines(text: str) -> str:
    return "\n".join(map(redact, text.split("\n")))


def _mask_secrets(text: str) -> str:
    return mask_known(_mask_outside_exempt(text, _known.masked))


def masked_data(value: Any) -> Any:
    """Mask the strings in JSON data, except keys. A string with white space is a message; any other is a name."""
    if isinstance(value, str):
        return clean(value) if _WHITE_SPACE.search(value) else masked(redact(value))
    if isinstance(value, Mapping):
        return {key: masked_data(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [masked_data(item) for item in value]
    return value


def mask_within(value: Any, module: str) -> Any:
    """Apply ``masked`` to strings, to lists and, in place, to the attributes of objects from ``module``."""
    if type(value).__module__.startswith(module) and hasattr(value, "__dict__"):
        for name, item in vars(value).items():
            object.__setattr__(value, name, mask_within(item, module))
        return value
    if type(value) in (list, tuple):
        return type(value)(mask_within(item, module) for item in value)
    return masked(value) if isinstance(value, str) else value


def mask_file(path: Path) -> None:
    """Rewrite the file if it contains a known secret."""
    text = path.read_bytes().decode("utf-8", "surrogateescape")
    redacted = mask_known(text) if path.suffix == ".sh" else masked(text)
    if redacted != text:
        path.write_bytes(redacted.encode("utf-8", "surrogateescape"))
