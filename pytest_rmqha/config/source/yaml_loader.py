"""A YAML loader for files that people type: YAML allows a tab wherever it indents nothing, and PyYAML does not."""

from __future__ import annotations

import re

import yaml

_NOTHING_MORE = re.compile(r"[ \t]*[#\r\n\0]")


class TabTolerantLoader(yaml.SafeLoader):
    """For a whole text, not a stream. Within a value a tab stays one: the scanner copies values without ``peek``."""

    def peek(self, index: int = 0) -> str:
        text, at = str(self.buffer), self.pointer + index
        if text[at] != "\t":
            return text[at]
        is_behind_a_word = text[text.rfind("\n", 0, at) + 1 : at].strip()
        return " " if is_behind_a_word or _NOTHING_MORE.match(text, at) else "\t"
