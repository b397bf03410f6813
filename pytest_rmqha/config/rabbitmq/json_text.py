"""Handles what the json module cannot: the lenient syntax of old brokers, and the line on which a key stands."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping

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
_LEXEME = re.compile(rf"{_STRING}|{_COMMENT}|[{{}}\[\]:\n]", re.DOTALL)
"""Matches what is needed to locate keys: a string, a comment, a bracket, a colon or a line break."""
_IN_AN_ENTRY = ["{", "[", "{"]
"""The brackets that are open after ``{"queues": [{``."""


ENTRY_START = ""
"""The key under which the line of an entry's opening brace is recorded."""
KeyLines = dict[str, int]
"""The line of each key in an entry, including nested keys."""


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


def find_key_lines(text: str) -> Mapping[str, list[KeyLines]]:
    """Return the lines of each entry's keys, by section. The json module does not report positions."""
    scanner = _KeyScanner()
    line = 1
    for match in _LEXEME.finditer(text):
        lexeme = match[0]
        scanner.feed(lexeme, line)
        line += lexeme.count("\n")
    return scanner.sections


class _KeyScanner:
    """Records the lines of keys. In ``{"queues": [{"name": "a"}]}``, "queues" is a section with one entry."""

    def __init__(self) -> None:
        self.sections: dict[str, list[KeyLines]] = defaultdict(list)
        self.open_brackets: list[str] = []
        self.current_section = ""
        self.last_string = ""
        self.last_string_line = 0

    def feed(self, lexeme: str, line: int) -> None:
        if lexeme.startswith('"'):
            self.last_string = lexeme[1:-1]
            self.last_string_line = line
        elif lexeme == ":":  # the string before it was a key
            self._add_key(self.last_string, self.last_string_line)
        elif lexeme in ("{", "["):
            self.open_brackets.append(lexeme)
            if self.open_brackets == _IN_AN_ENTRY:
                self.sections[self.current_section].append({ENTRY_START: line})
        elif lexeme in ("}", "]") and self.open_brackets:
            self.open_brackets.pop()

    def _add_key(self, key: str, line: int) -> None:
        names_a_section = len(self.open_brackets) == 1
        is_within_entry = self.open_brackets[: len(_IN_AN_ENTRY)] == _IN_AN_ENTRY
        if names_a_section:
            self.current_section = key
            self.sections[key] = []
        elif is_within_entry:
            entry_keys = self.sections[self.current_section][-1]
            if self.open_brackets == _IN_AN_ENTRY:
                entry_keys[key] = line
            else:  # a nested key does not replace one of the entry itself
                entry_keys.setdefault(key, line)
