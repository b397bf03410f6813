"""The changes of which an edit consists, and the text of a file in a form that can be written back unchanged."""

from __future__ import annotations

import codecs
import contextlib
import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from functools import cached_property, lru_cache

from pytest_rmqha.base.text.decoding import decode_text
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
    """A decoded file. Invalid bytes stay in ``text`` as surrogates, so that encoding restores them."""

    text: str = field(repr=False)
    content: bytes = field(repr=False)

    @cached_property
    def lines(self) -> list[LineSpan]:
        spans = []
        for line in _LINE.finditer(self.text):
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
        return self._encode("".join(pieces))

    def _encode(self, text: str) -> bytes:
        """Return the text in the file's encoding, with the file's byte order mark if it has one."""
        encoding: str = json.detect_encoding(self.content)
        if encoding in ("utf-16", "utf-32"):  # these codecs would write the machine's byte order
            encoding += "-le" if self.content.startswith(codecs.BOM_LE) else "-be"
            text = BYTE_ORDER_MARK + text
        return text.encode(encoding, "surrogateescape")


@lru_cache(maxsize=16)
def decode(content: bytes) -> SourceText:
    """Decode a file's content. Raise NotEditable if it could not be written back unchanged."""
    with contextlib.suppress(UnicodeError):
        source = SourceText(decode_text(content, errors="surrogateescape"), content)
        if source.apply([]) == content:
            return source
    raise NotEditable(f"a file is not valid {json.detect_encoding(content).upper()}")
