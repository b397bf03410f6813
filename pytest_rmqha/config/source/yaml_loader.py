"""A YAML loader that accepts tabs outside indentation, as the YAML specification does and PyYAML does not."""

from __future__ import annotations

import re

import yaml

_END_OF_LINE = re.compile(r"[ \t]*[#\r\n\0]")


class TabTolerantLoader(yaml.SafeLoader):
    """A loader for strings, not streams. Tabs in values are kept because the scanner copies values without ``peek``."""

    def peek(self, index: int = 0) -> str:
        text, at = str(self.buffer), self.pointer + index
        if text[at] != "\t":
            return text[at]
        follows_text = text[text.rfind("\n", 0, at) + 1 : at].strip()
        return " " if follows_text or _END_OF_LINE.match(text, at) else "\t"
