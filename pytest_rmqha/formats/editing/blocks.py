"""Adds lines to the sections of haproxy.cfg and to the blocks of keepalived.conf."""

from __future__ import annotations

from collections.abc import Sequence

from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.editing.changes import NotEditable, Splice
from pytest_rmqha.formats.editing.lines import DEFAULT_INDENT, insert_after, insert_before, read_code, read_indent
from pytest_rmqha.formats.haproxy.parser import Section

_SERVER_KEYWORDS = ("default-server", "server", "server-template")


def add_to_section(haproxy: ConfigFile, section: Section, lines: Sequence[str]) -> Splice:
    """Add lines to a section of haproxy.cfg: above its servers, or else at its end."""
    statements = [line for line in section.lines if line.words]
    if any(line.words[0].startswith(".") for line in statements):
        raise NotEditable(f"{section.kind} {section.name} has a conditional block")
    for line in statements:
        if line.words[0] in _SERVER_KEYWORDS:
            return insert_before(haproxy, line.number, lines)
    has_only_heading = len(statements) == 1
    return insert_after(haproxy, statements[-1].number, lines, DEFAULT_INDENT if has_only_heading else None)


def add_to_block(heading: SourceLine, lines: Sequence[str]) -> Splice:
    """Add lines at the start of a block of keepalived.conf. A tab in them stands for one level of indentation."""
    file = heading.file
    numbers = [number for number, text in file.bare_lines[heading.number - 1 :] if text.strip()]
    if read_code(file, heading.number).endswith("{"):
        opening, *body = numbers
    elif len(numbers) > 1 and read_code(file, numbers[1]).strip() == "{":
        _, opening, *body = numbers
    else:
        raise NotEditable(f"the block at {file.shown_path}:{heading.number} is written on one line")

    outer_indent = read_indent(file, heading.number)
    first_indent = read_indent(file, body[0]) if body else ""
    unit = first_indent.removeprefix(outer_indent) or DEFAULT_INDENT
    return insert_after(file, opening, [line.replace("\t", unit) for line in lines], outer_indent + unit)
