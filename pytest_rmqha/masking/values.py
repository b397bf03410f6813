"""Finds known secrets in any text, in every common encoding."""

from __future__ import annotations

import base64
import html
import json
import re
import shlex
import string
from collections.abc import Collection, Iterator
from functools import cached_property

from pytest_rmqha.masking.words import MASKED

SHORTEST = 4  # a shorter password would match everywhere, so it is not masked
LONG = 6
# These default passwords and common words are never masked: they are easy to guess, and logs are full of them.
_DEFAULTS = {"admin", "guest", "haproxy", "monitor", "password", "rabbit", "rabbitmq", "secret", "test"}
COMMON = frozenset(_DEFAULTS | {"default", "disabled", "enabled", "false", "none", "null", "true"})


class Values:
    """A set of secrets. ``masked`` is for messages; ``mask_distinctive`` is also safe for names and code.

    A plain word is masked only in messages and as a whole word, so the password ``gate`` does not damage a manifest.
    """

    def __init__(self, values: Collection[str]) -> None:
        self.known = frozenset(v for v in values if len(v) >= SHORTEST and v.lower() not in COMMON)

    def masked(self, text: str) -> str:
        text = self.mask_distinctive(text)
        words = [word for word in self._words if word in text]
        if not words:
            return text
        either = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
        return re.sub(rf"(?<!\w)(?:{either})(?!\w)", MASKED, text)

    def mask_distinctive(self, text: str) -> str:
        for encoding in self._distinctive:
            if encoding in text:
                text = text.replace(encoding, MASKED)
        for fragment in self._fragments:
            if fragment in text:
                text = re.sub(rf"{re.escape(fragment)}[\w+/-]*=*", MASKED, text)
        return text

    @cached_property
    def _distinctive(self) -> list[str]:
        found = {encoding for value in self.known if _is_distinctive(value) for encoding in _encodings(value)}
        return sorted(found, key=len, reverse=True)

    @cached_property
    def _words(self) -> frozenset[str]:
        return frozenset(s for value in self.known if not _is_distinctive(value) for s in _encodings(value))

    @cached_property
    def _fragments(self) -> frozenset[str]:
        return frozenset(
            fragment for value in self.known if _is_distinctive(value) for fragment in _base64_fragments(value)
        )


def _is_distinctive(value: str) -> bool:
    """Return whether every occurrence must be the secret: the value is long and neither a word nor a number."""
    return len(value) >= LONG and not value.isalpha() and any(map(str.isalpha, value))


def _encodings(value: str) -> frozenset[str]:
    """Return the value itself and its JSON, HTML, Python, shell, URL and base64 encodings."""
    in_url = {_url_encode(value), _url_encode(value, "/"), _url_encode(value, " ").replace(" ", "+")}
    escaped = {json.dumps(value)[1:-1], json.dumps(value, ensure_ascii=False)[1:-1], repr(value)[1:-1]}
    in_html = {html.escape(value), html.escape(value, quote=False), html.escape(value).replace("&#x27;", "&#39;")}
    encoded = base64.b64encode(value.encode(errors="replace")).decode()
    return frozenset(
        {value, encoded, shlex.quote(value), *in_url, *escaped, *in_html}
        | {re.sub("%..", lambda code: code[0].lower(), one) for one in in_url}
    )


def _url_encode(value: str, safe: str = "") -> str:
    plain = f"{string.ascii_letters}{string.digits}_.-~{safe}".encode()
    return "".join(chr(code) if code in plain else f"%{code:02X}" for code in value.encode(errors="replace"))


def _base64_fragments(value: str) -> Iterator[str]:
    """Yield the base64 forms of the value after any prefix, such as ``user:``, without the shared characters."""
    for offset in range(3):
        plain = b"\0" * offset + value.encode(errors="replace")
        end = len(plain) * 8 // 6
        fragment = base64.b64encode(plain).decode()[(0, 2, 3)[offset] : end]
        yield from {fragment, fragment.translate(str.maketrans("+/", "-_"))}
