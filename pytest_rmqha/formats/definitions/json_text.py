"""Handles what the json module cannot: the lenient syntax of old brokers, and the position of each value."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import lru_cache

# Strings are matched first, so that nothing inside them is taken for syntax.
# One that is not terminated extends to the end of the text, which would otherwise be searched again from each quote.
_STRING = r'"(?:[^"\\]++|\\.)*+"?'
_COMMENT = r"//[^\n]*|/\*.*?(?:\*/|\Z)"
_STRING_OR_COMMENT = re.compile(rf"{_STRING}|{_COMMENT}", re.DOTALL)
"""Matches ``"text"``, ``// note`` and ``/* note */``."""
_STRING_OR_COMMA = re.compile(rf"{_STRING}|,(?=\s*[\]}}])", re.DOTALL)
"""Matches ``"text"``, and the trailing comma in ``[1, 2,]``."""
_ESCAPE = re.compile(r'\\(?:["\\/bfnrt]|u[0-9A-Fa-f]{4})?')
r"""Matches a valid escape such as ``\n``, but only the backslash of an unknown one such as ``\.``."""
TOKEN = re.compile(
    r"""(?P<comment>//[^\n]*|/\*.*?\*/)
    |"(?:[^"\\]++|\\.)*+"
    |[{}\[\]]
    |[^\s{}\[\]:,"/\ufeff]+""",
    re.VERBOSE | re.DOTALL,
)
"""Matches a comment, a string, a bracket or a scalar such as ``true``. Commas and colons are skipped."""
_CLOSING = ("}", "]")


@dataclass(slots=True)
class JsonSpan:
    """The position of a value. For a member of an object, ``start`` to ``key_end`` is its key."""

    start: int
    value_start: int
    end: int
    key: str = ""
    key_end: int = 0
    children: list[JsonSpan] = field(default_factory=list)

    def find(self, key: str) -> JsonSpan | None:
        """Return the member with this key. Of duplicates, the last one counts."""
        for child in reversed(self.children):
            if child.key_end and child.key == key:
                return child
        return None

    def find_nested(self, key: str) -> JsonSpan | None:
        """Return the member with this key, or else such a member of a value within."""
        nested = (child.find_nested(key) for child in self.children)
        return self.find(key) or next(filter(None, nested), None)


def normalise_like_jsx(text: str) -> str:
    """Rewrite what only jsx, the parser of RabbitMQ up to 3.10, accepts. Line numbers are preserved.

    Comments and trailing commas are removed, and unknown escapes are kept literally.
    """
    text = _STRING_OR_COMMENT.sub(_blank_comment, text)
    text = _ESCAPE.sub(_double_lone_backslash, text)
    return _STRING_OR_COMMA.sub(_drop_comma, text)


def _blank_comment(match: re.Match[str]) -> str:
    text = match[0]
    is_unterminated = text.startswith("/*") and not text.endswith("*/")
    if text.startswith('"') or is_unterminated:
        return text
    return " " + "\n" * text.count("\n")


def _double_lone_backslash(match: re.Match[str]) -> str:
    return "\\\\" if match[0] == "\\" else match[0]


def _drop_comma(match: re.Match[str]) -> str:
    return "" if match[0] == "," else match[0]


@lru_cache(maxsize=4)
def locate_values(text: str) -> JsonSpan:
    """Return the positions of all values in a text that ``parse_lenient_json`` accepts."""
    tokens = (token for token in TOKEN.finditer(text) if not token["comment"])
    return _parse_value(next(tokens), tokens)


def _parse_value(first: re.Match[str], tokens: Iterator[re.Match[str]]) -> JsonSpan:
    value = JsonSpan(start=first.start(), value_start=first.start(), end=first.end())
    if first[0] not in ("{", "["):
        return value

    token = next(tokens)
    while token[0] not in _CLOSING:
        if first[0] == "{":
            child = _parse_value(next(tokens), tokens)
            child.start = token.start()
            child.key_end = token.end()
            child.key = token[0][1:-1]
        else:
            child = _parse_value(token, tokens)
        value.children.append(child)
        token = next(tokens)
    value.end = token.end()
    return value
