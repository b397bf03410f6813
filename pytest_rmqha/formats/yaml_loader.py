"""Parses YAML into nodes, in time and memory that grow linearly with the text. Every YAML input passes through here.

libyaml reads the text if PyYAML was built with it, because PyYAML's own parser is ten times slower. That parser takes
over where libyaml fails: it accepts more tabs, and its errors are more precise.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, TypeVar

import yaml

MAX_BRACKETS = 50
MAX_VALUES = 200_000
"""Keys, lists and mappings are values too. An alias counts as all that it stands for."""
CHARACTERS_PER_VALUE = 100
"""A long text counts as several values, so that aliases cannot multiply it without limit."""
MAX_REPARSED_CHARACTERS = 200_000
"""In a longer text, a better description of a syntax error is not worth the wait."""
_INDENTED_LINE = re.compile(r"^(?P<indentation>[ \t]*+)(?=[^#\r\n])(?P<text>.*)|.+", re.MULTILINE)
"""Matches any line that is not empty. The groups are set unless it is blank or a comment."""

Result = TypeVar("Result")


class NestingTooDeep(yaml.YAMLError):
    def __init__(self, line: int) -> None:
        super().__init__(f"line {line} is nested more than {MAX_BRACKETS} levels deep")
        self.line = line


class TooManyValues(yaml.YAMLError):
    def __init__(self, line: int) -> None:
        super().__init__(f"by line {line}, its text and its anchors expand to more than {MAX_VALUES} values")
        self.line = line


class TabTolerantLoader(yaml.SafeLoader):
    """Accepts tabs outside indentation, as the YAML specification does and PyYAML does not.

    It loads strings, not streams. Tabs in values are kept because the scanner copies values without ``peek``.
    """

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self._scanned_text = _INDENTED_LINE.sub(_replace_tabs, text) + "\0"  # PyYAML ends its buffer with NUL

    def peek(self, index: int = 0) -> str:
        """Return an upcoming character, with a space in place of any tab that does not indent text."""
        return self._scanned_text[self.pointer + index]


def _replace_tabs(line: re.Match[str]) -> str:
    if line["text"] is None:
        return line[0].replace("\t", " ")
    return line["indentation"] + line["text"].replace("\t", " ")


class _LimitedComposer(yaml.composer.Composer, yaml.resolver.Resolver):
    """Builds nodes from the events of either parser, and stops as soon as a limit is exceeded."""

    def __init__(self, parser: Any) -> None:
        yaml.composer.Composer.__init__(self)
        yaml.resolver.Resolver.__init__(self)
        self.check_event = parser.check_event
        self.peek_event = parser.peek_event
        self.get_event = parser.get_event
        self._value_count = 0
        self._bracket_count = 0
        self._size_by_anchored_node: dict[yaml.Node | None, int] = {}

    def compose_all(self) -> list[yaml.Node]:
        roots = []
        while self.check_node():
            roots.append(self.get_node())
        return [root for root in roots if root is not None]

    def compose_node(self, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        event = self.peek_event()
        count_before = self._value_count
        node = self._compose_nested(event, parent, index)

        if isinstance(event, yaml.AliasEvent):
            # The size is not known yet if the alias is inside its own anchor, which then has no end.
            self._value_count += self._size_by_anchored_node.get(node, MAX_VALUES + 1)
        else:
            text = event.value if isinstance(event, yaml.ScalarEvent) else ""
            self._value_count += 1 + len(text) // CHARACTERS_PER_VALUE
            if event.anchor is not None:
                self._size_by_anchored_node[node] = self._value_count - count_before
        if self._value_count > MAX_VALUES:
            raise TooManyValues(event.start_mark.line + 1)
        return node

    def _compose_nested(self, event: Any, parent: yaml.Node | None, index: int) -> yaml.Node | None:
        """Give up on deep brackets early, because both parsers need quadratic time for them."""
        outer_brackets = self._bracket_count
        if isinstance(event, yaml.CollectionStartEvent) and event.flow_style:
            self._bracket_count += 1
        if self._bracket_count > MAX_BRACKETS:
            raise NestingTooDeep(event.start_mark.line + 1)
        try:
            return super().compose_node(parent, index)
        except RecursionError:
            raise NestingTooDeep(event.start_mark.line + 1) from None
        finally:
            self._bracket_count = outer_brackets


def compose_document(text: str) -> yaml.Node | None:
    """Return the root of the only document, if there is one. Raise YAMLError if the text is malformed or excessive."""
    return _compose(text, _LimitedComposer.get_single_node)


def compose_documents(text: str) -> list[yaml.Node]:
    """Return the root of each document. The limits apply to all of them together."""
    return _compose(text, _LimitedComposer.compose_all)


def _compose(text: str, read: Callable[[_LimitedComposer], Result]) -> Result:
    if yaml.__with_libyaml__:
        try:
            return read(_LimitedComposer(yaml.CSafeLoader(text)))
        except yaml.MarkedYAMLError:
            if len(text) > MAX_REPARSED_CHARACTERS and "\t" not in text:
                raise
        except (yaml.reader.ReaderError, UnicodeError):
            pass  # libyaml states the position of a forbidden character in bytes
    return read(_LimitedComposer(TabTolerantLoader(text)))
