"""Finds known secrets in any text, in every common encoding."""

from __future__ import annotations

import base64
import html
import json
import math
import re
import shlex
import string
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import cached_property

from pytest_rmqha.base.masking.public import is_public
from pytest_rmqha.base.masking.words import MASKED

MIN_LENGTH = 4  # a shorter password would match everywhere, so it is not masked
MIN_DISTINCTIVE_LENGTH = 6  # a shorter one is masked only as a whole word
# These default passwords and common words are never masked: they are easy to guess, and logs are full of them.
_DEFAULTS = {"admin", "bitnami", "guest", "haproxy", "monitor", "password", "rabbit", "rabbitmq", "secret", "test"}
COMMON = frozenset(_DEFAULTS | {"default", "disabled", "enabled", "false", "none", "null", "true"})

_VARIABLE = re.compile(r"\$\{?(\w+)\}?")  # ${PW}, which a file has in place of a secret
_PERCENT_ESCAPE = re.compile("%..")  # %2F
_BASE64_TAIL = r"[\w+/-]*=*"  # the rest of an encoded text, such as "dA=="
_TO_URL_SAFE_BASE64 = str.maketrans("+/", "-_")
_BASE64_BITS = 6  # per character
_BASE64_GROUP = 3  # bytes


class _Index:
    """Finds the strings that may occur in a text. Definitions can hold thousands of passwords, too many to try each."""

    MIN_INDEXED = 1000

    def __init__(self, strings: Collection[str]) -> None:
        self._longest_first = sorted(strings, key=len, reverse=True)
        self._by_ending: dict[str, list[str]] = {}
        for entry in strings:
            self._by_ending.setdefault(entry[-MIN_DISTINCTIVE_LENGTH:], []).append(entry)

    def list_candidates(self, text: str) -> list[str]:
        """Return them longest first, so that one which contains another is masked as a whole."""
        if len(self._longest_first) < self.MIN_INDEXED:
            return self._longest_first
        pieces = (text[start : start + MIN_DISTINCTIVE_LENGTH] for start in range(len(text)))
        candidates = []
        for ending in self._by_ending.keys() & pieces:
            candidates += self._by_ending[ending]
        return sorted(candidates, key=len, reverse=True)


class Values:
    """A set of secrets. ``masked`` is for messages; ``mask_distinctive`` is also safe for names and code.

    A plain word is masked only in messages and as a whole word, so the password ``gate`` does not damage a manifest.
    A secret that is also a name or a word of ours is masked only as the value of the variable that holds it.
    """

    def __init__(self, values: Collection[str]) -> None:
        self.given = frozenset(values)
        self.known = frozenset(value for value in values if len(value) >= MIN_LENGTH and value.lower() not in COMMON)

    def masked(self, text: str) -> str:
        text = self.mask_distinctive(text)
        if self._assignment:
            text = self._assignment.sub(self._mask_assigned, text)
        words = [word for word in self._word_encodings if word in text and not is_public(word, as_whole_word=True)]
        if not words:
            return text
        whole_word = rf"(?<!\w)(?:{join_alternatives(words)})(?!\w)"  # "gate", but not in "gateway"
        return re.sub(whole_word, MASKED, text)

    def mask_distinctive(self, text: str) -> str:
        for encoding in self._distinctive_encodings.list_candidates(text):
            if encoding in text and not is_public(encoding, as_whole_word=False):
                text = text.replace(encoding, MASKED)
        for fragment in self._distinctive_fragments.list_candidates(text):
            if fragment in text:
                text = re.sub(re.escape(fragment) + _BASE64_TAIL, MASKED, text)
        return text

    def list_public(self, text: str | None = None) -> list[str]:
        """Return the secrets that are also names or words of ours: those that the text has, or else all."""
        values: Iterable[str] = self.known
        if text is not None:
            candidates = [*self._distinctive_encodings.list_candidates(text), *self._word_encodings]
            values = [value for value in candidates if value in text and value in self.known]
        return sorted(value for value in values if is_public(value, as_whole_word=not is_distinctive(value)))

    def _mask_assigned(self, assignment: re.Match[str]) -> str:
        return assignment["start"] + MASKED if assignment["value"] in self.given else assignment[0]

    @cached_property
    def _assignment(self) -> re.Pattern[str] | None:
        """Matches ``$PW=VALUE`` and ``setenv PW VALUE``, if a file has ``$PW`` in the place of a secret."""
        variables = [reference[1] for reference in map(_VARIABLE.fullmatch, self.given) if reference]
        if not variables:
            return None
        name = f"(?:{join_alternatives(variables)})"
        return re.compile(rf"""(?P<start>(?:\b{name}\s*=\s*|setenv\s+{name}\s+)["']?)(?P<value>[^\s"']+)""")

    @cached_property
    def _distinctive_encodings(self) -> _Index:
        return _Index(self._encode_all(_encodings, distinctive=True))

    @cached_property
    def _word_encodings(self) -> set[str]:
        return self._encode_all(_encodings, distinctive=False)

    @cached_property
    def _distinctive_fragments(self) -> _Index:
        return _Index(self._encode_all(_base64_fragments, distinctive=True))

    def _encode_all(self, encode: Callable[[str], Iterable[str]], *, distinctive: bool) -> set[str]:
        encodings: set[str] = set()
        for value in self.known:
            if is_distinctive(value) == distinctive:
                encodings.update(encode(value))
        return encodings


def join_alternatives(texts: Collection[str]) -> str:
    """Return a regular expression that matches any of the texts literally, and prefers the longest."""
    longest_first = sorted(texts, key=len, reverse=True)
    return "|".join(re.escape(text) for text in longest_first)


def is_distinctive(value: str) -> bool:
    """Return whether every occurrence must be the secret: the value is long and neither a word nor a number."""
    has_letter = any(character.isalpha() for character in value)
    return len(value) >= MIN_DISTINCTIVE_LENGTH and has_letter and not value.isalpha()


def _encodings(value: str) -> frozenset[str]:
    """Return the value itself and its JSON, HTML, Python, shell, URL, base64 and Erlang encodings."""
    literals = (json.dumps(value), json.dumps(value, ensure_ascii=False), repr(value))
    in_literal = {literal[1:-1] for literal in literals}  # without the quotes
    in_html = {html.escape(value), html.escape(value, quote=False), html.escape(value).replace("&#x27;", "&#39;")}
    in_url = {_url_encode(value), _url_encode(value, safe="/"), _url_encode(value, safe=" ").replace(" ", "+")}
    in_url |= {_lower_escapes(encoding) for encoding in in_url}
    in_base64 = base64.b64encode(value.encode(errors="replace")).decode()
    in_binary = ",".join(map(str, value.encode(errors="replace")))  # as in <<0,112,119>>
    return frozenset({value, in_base64, in_binary, shlex.quote(value), *in_url, *in_literal, *in_html})


def _lower_escapes(url: str) -> str:
    return _PERCENT_ESCAPE.sub(lambda escape: escape[0].lower(), url)


def _url_encode(value: str, safe: str = "") -> str:
    plain = f"{string.ascii_letters}{string.digits}_.-~{safe}".encode()
    return "".join(chr(code) if code in plain else f"%{code:02X}" for code in value.encode(errors="replace"))


def _base64_fragments(value: str) -> Iterator[str]:
    """Yield the base64 forms of the value after any prefix, such as ``user:``.

    The form depends on the value's offset in a group of three bytes. The characters at either end that also hold bits
    of the surrounding text are left out.
    """
    for offset in range(_BASE64_GROUP):
        shifted = b"\0" * offset + value.encode(errors="replace")
        start = math.ceil(offset * 8 / _BASE64_BITS)
        end = len(shifted) * 8 // _BASE64_BITS
        fragment = base64.b64encode(shifted).decode()[start:end]
        yield fragment
        yield fragment.translate(_TO_URL_SAFE_BASE64)
