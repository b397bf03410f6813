"""The changes of which an edit consists, and the text of a file in a form that can be written back unchanged."""

from __future__ import annotations

import codecs
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property, lru_cache

from pytest_rmqha.formats.config_file import ConfigFile

BYTE_ORDER_MARK = "\ufeff"
_LINE = re.compile(r"(?P<text>[^\r\n]*)(?P<ending>\r\n|\r|\n)|(?P<last>[^\r\n]+)")
"""Matches a line as ``bytes.splitlines`` delimits it, which is how the parsers number lines."""
_LINE_ENDING = re.compile(r"\r\n|\r|\n")


class NotEditable(Exception):
    """The files are written in a way for which no safe change is known. The message says why."""


class NeedsChoice(NotEditable):
    """The files disagree, and a draft could overwrite the side that is right. The message is the question."""


@dataclass(frozen=True)
class Splice:
    """Replaces the characters from ``start`` to ``end`` of a file's ``SourceText``. Lines of ``text`` end with LF."""

    file: ConfigFile
    start: int
    end: int
    text: str = field(repr=False)


@dataclass(frozen=True)
class MakeExecutable:
    file: ConfigFile


Change = Splice | MakeExecutable


@dataclass(frozen=True)
class LineSpan:
    """The offsets of a line: its first character, its line ending, and the next line."""

    start: int
    end: int
    next_start: int


@dataclass(frozen=True)
class SourceText:
    """A decoded file. The byte order mark and invalid bytes stay in ``text``, so that encoding restores them."""

    text: str = field(repr=False)
    encoding: str

    @cached_property
    def lines(self) -> list[LineSpan]:
        first = 1 if self.text.startswith(BYTE_ORDER_MARK) else 0
        spans = []
        for line in _LINE.finditer(self.text, first):
            ending = line["ending"] or ""
            spans.append(LineSpan(line.start(), line.end() - len(ending), line.end()))
        return spans

    @property
    def newline(self) -> str:
        first_ending = _LINE_ENDING.search(self.text)
        return first_ending[0] if first_ending else "\n"

    def apply(self, splices: Iterable[Splice]) -> bytes:
        """Return the file's new content. The splices must not overlap."""
        newline = self.newline
        pieces = []
        position = 0
        for splice in sorted(splices, key=lambda splice: (splice.start, splice.end)):
            pieces.append(self.text[position : splice.start])
            pieces.append(splice.text.replace("\n", newline))
            position = splice.end
        pieces.append(self.text[position:])
        return "".join(pieces).encode(self.encoding, "surrogateescape")


@lru_cache(maxsize=16)
def decode(content: bytes) -> SourceText:
    """Decode a file's content, or raise NotEditable."""
    encoding = json.detect_encoding(content).removesuffix("-sig")
    if encoding in ("utf-16", "utf-32"):  # these codecs would write the machine's byte order
        encoding += "-le" if content.startswith(codecs.BOM_LE) else "-be"
    try:
        text = content.decode(encoding, "surrogateescape" if encoding == "utf-8" else "strict")
    except UnicodeDecodeError:
        raise NotEditable(f"a file is not valid {encoding.upper()}") from None
    return SourceText(text, encoding)
