"""A YAML loader that accepts tabs outside indentation, as the YAML specification does and PyYAML does not."""

from __future__ import annotations

import re

import yaml

MAX_BRACKETS = 50
_END_OF_LINE = re.compile(r"[ \t]*[#\r\n\0]")
"""Matches blanks before a comment, a line break or the NUL with which PyYAML ends its buffer."""


class TabTolerantLoader(yaml.SafeLoader):
    """Loads strings, not streams. Tabs in values are kept because the scanner copies values without ``peek``."""

    def fetch_flow_collection_start(self, token_class: type[yaml.Token]) -> None:
        """Give up on deep brackets early. PyYAML's scanner needs quadratic time for them."""
        if self.flow_level >= MAX_BRACKETS:
            raise RecursionError(f"its brackets are nested more than {MAX_BRACKETS} levels deep")
        super().fetch_flow_collection_start(token_class)

    def peek(self, index: int = 0) -> str:
        """Return an upcoming character, with a space in place of any tab that does not indent text."""
        text = str(self.buffer)
        position = self.pointer + index
        if text[position] != "\t":
            return text[position]

        line_start = text.rfind("\n", 0, position) + 1
        preceding_text = text[line_start:position].strip()
        if preceding_text or _END_OF_LINE.match(text, position):
            return " "
        return "\t"
