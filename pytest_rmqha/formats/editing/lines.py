"""Changes whole lines and words, in any syntax that has one statement per line.

A line is given by its file and number as the parsers report them. The file may join several others.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from pytest_rmqha.formats.comments import strip_comment
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import LineSpan, NotEditable, Splice, decode

DEFAULT_INDENT = "    "


class _WrittenLine(NamedTuple):
    file: ConfigFile
    span: LineSpan
    text: str

    @property
    def code(self) -> str:
        """The line without its comment and trailing spaces."""
        return strip_comment(self.file.target or self.file.name, self.text).rstrip()

    @property
    def indent(self) -> str:
        return self.text[: len(self.text) - len(self.text.lstrip())]


def _find_line(file: ConfigFile, number: int) -> _WrittenLine:
    part, number_in_part = file.find_part(number)
    source = decode(part.content)
    if not 0 < number_in_part <= len(source.lines):
        raise NotEditable(f"the setting is on no line of {part.shown_path}")
    span = source.lines[number_in_part - 1]
    return _WrittenLine(part, span, source.text[span.start : span.end])


def read_code(file: ConfigFile, number: int) -> str:
    """Return a line as it is written, without its comment."""
    return _find_line(file, number).code


def read_indent(file: ConfigFile, number: int) -> str:
    return _find_line(file, number).indent


def replace_words(file: ConfigFile, number: int, pattern: str, replacement: str) -> Splice:
    """Replace the first match outside the line's comment: its group ``old`` if it has one, or else all of it."""
    line = _find_line(file, number)
    match = re.search(pattern, line.code)
    if match is None:  # as with a value that comes from a variable
        _, number_in_part = file.place(number)
        raise NotEditable(f"{line.file.shown_path}:{number_in_part} is not written in the usual way")
    start, end = match.span("old" if "old" in match.re.groupindex else 0)
    return Splice(line.file, line.span.start + start, line.span.start + end, replacement)


def append_words(file: ConfigFile, number: int, words: str) -> Splice:
    """Add words at the end of a line, before its comment."""
    return replace_words(file, number, r"$", f" {words}")


def remove_line(file: ConfigFile, number: int) -> Splice:
    """Remove a line. A comment on it stays."""
    line = _find_line(file, number)
    comment = line.text[len(line.code) :].lstrip()
    if comment:
        return Splice(line.file, line.span.start + len(line.indent), line.span.end - len(comment), "")
    return Splice(line.file, line.span.start, line.span.next_start, "")


def insert_after(file: ConfigFile, number: int, lines: Sequence[str], indent: str | None = None) -> Splice:
    """Add lines below a line, by default with its indentation."""
    line = _find_line(file, number)
    indented = _indent(lines, line.indent if indent is None else indent)
    return Splice(line.file, line.span.end, line.span.end, "".join(f"\n{text}" for text in indented))


def insert_before(file: ConfigFile, number: int, lines: Sequence[str]) -> Splice:
    """Add lines with a line's indentation above it, and above the comment that describes it."""
    line = _find_line(file, number)
    _, number_in_part = file.find_part(number)
    start = line.span.start
    for earlier_number in range(number_in_part - 1, 0, -1):
        earlier = _find_line(line.file, earlier_number)
        if earlier.code or not earlier.text.strip():
            break
        start = earlier.span.start
    return Splice(line.file, start, start, "".join(f"{text}\n" for text in _indent(lines, line.indent)))


def append_lines(file: ConfigFile, lines: Sequence[str]) -> Splice:
    """Add lines at the end of a file."""
    source = decode(file.content)
    text = "".join(f"{line}\n" for line in lines)
    lacks_final_newline = bool(source.lines) and source.lines[-1].end == len(source.text)
    if lacks_final_newline:
        text = f"\n{text}"
    return Splice(file, len(source.text), len(source.text), text)


def _indent(lines: Sequence[str], indent: str) -> list[str]:
    return [indent + line if line else "" for line in lines]
