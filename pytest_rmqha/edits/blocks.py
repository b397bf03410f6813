"""Cuts the edited sections of a balancer's files into blocks that can be shown, and pasted over the old lines.

A block is a whole section, unless that has a secret or a comment, which no report shows. It then has only the lines
from the first change to the last, and a secret between them divides it. A new section is in the block of the section
below it, or else has one that is appended to the file.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from pytest_rmqha.base.derived import derived_once
from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.edits.masked_lines import read_masked_lines
from pytest_rmqha.formats.config_file import ConfigFile, SourceLine
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived.parser import parse_statements
from pytest_rmqha.model.findings.replacement import Block
from pytest_rmqha.rules.engine.rule import MAIN_FILES

EditedFiles = Mapping[ConfigFile, ConfigFile]
"""The new version of each file that has changed."""


class _Line(NamedTuple):
    number: int
    text: str
    code: str
    """The text without its comment."""

    @property
    def has_comment(self) -> bool:
        return self.code != self.text


class _Section(NamedTuple):
    name: str
    lines: list[_Line]


class _SectionChange(NamedTuple):
    """``new`` begins with any sections that are inserted above it. ``old`` is None for those that are appended."""

    old: _Section | None
    new: _Section


def list_changed_sections(files: EditedFiles, program: str) -> list[str]:
    """Return names such as "backend amqp". Raise NotEditable if the changes cannot be given as blocks."""
    names = []
    for old_file, new_file in files.items():
        names += [change.new.name for change in _list_changes(old_file, new_file, program)]
    return list(dict.fromkeys(names))


def list_sections_with(file: ConfigFile, numbers: Set[int]) -> list[str]:
    """Return the names of the sections that have any of these lines."""
    sections = _split_sections(file)
    return [section.name for section in sections if any(line.number in numbers for line in section.lines)]


def list_blocks(files: EditedFiles, program: str, sections: Set[str], management_prefix: str) -> list[Block]:
    """Return each block of these sections once, with all its files. Raise NotEditable if a change has a secret."""
    paths_by_block: dict[Block, list[str]] = {}
    for old_file, new_file in files.items():
        blocks: list[Block] = []
        for change in _list_changes(old_file, new_file, program):
            if change.new.name in sections:
                blocks += _cut_section(change, _get_program(old_file), management_prefix)
        for block in blocks:
            paths_by_block.setdefault(block, []).append(old_file.shown_path)
    blocks = [replace(block, files=tuple(paths)) for block, paths in paths_by_block.items()]
    # The other blocks may refer to a new section.
    return sorted(blocks, key=lambda block: (not block.is_appended, -block.first, block.files))


def _get_program(file: ConfigFile) -> str:
    return "haproxy" if file.name.endswith(".cfg") else "keepalived"


def _list_changes(old_file: ConfigFile, new_file: ConfigFile, program: str) -> Iterator[_SectionChange]:
    """Another program's file may only get further sections, because its existing ones have blocks of their own."""
    if old_file.is_script:
        raise NotEditable("a script has no sections")
    for old, new in _pair_sections(_split_sections(old_file), _split_sections(new_file)):
        if old and _list_texts(old.lines) == _list_texts(new.lines):
            continue
        if not new.name:
            raise NotEditable("the edit is outside any section")
        if old and _get_program(old_file) != program:
            raise NotEditable("the edit reaches a section of another program")
        yield _SectionChange(old, new)


def _pair_sections(old_sections: Sequence[_Section], new_sections: Sequence[_Section]) -> Iterator[_SectionChange]:
    unpaired = deque(old_sections)
    added: list[_Section] = []
    for section in new_sections:
        if unpaired and unpaired[0].name == section.name:
            yield _SectionChange(unpaired.popleft(), _join_sections(section.name, [*added, section]))
            added = []
        else:
            added.append(section)
    if unpaired:
        raise NotEditable("the edit removes a section")
    if added:
        yield _SectionChange(None, _join_sections(added[0].name, added))


def _join_sections(name: str, sections: Sequence[_Section]) -> _Section:
    lines = list(sections[0].lines)
    for section in sections[1:]:
        lines += [_Line(number=0, text="", code=""), *section.lines]
    return _Section(name, lines)


@derived_once
def _split_sections(file: ConfigFile) -> Sequence[_Section]:
    """Return the sections, after a nameless one for what precedes them. Each ends with its last statement."""
    if _get_program(file) == "haproxy":
        names = {each.lines[0].number: f"{each.kind} {each.name}".strip() for each in read_sections(file)[1:]}
    else:
        statements = parse_statements(SourceLine(file, number, code) for number, code in file.bare_lines)
        names = {statement.heading.number: statement.block[0] for statement in statements if statement.block}

    sections = [_Section("", [])]
    for (number, code), text in zip(file.bare_lines, file.lines, strict=True):
        if number in names:
            sections.append(_Section(clean(names[number]), []))
        sections[-1].lines.append(_Line(number, text.rstrip(), code.rstrip()))
    for section in sections:
        while section.lines and not section.lines[-1].code:
            section.lines.pop()
    return sections


def _cut_section(change: _SectionChange, program: str, management_prefix: str) -> Iterator[Block]:
    old, new = change
    new_runs = _split_at_secrets(new.lines, program, management_prefix)
    if old is None:
        if any(is_secret for is_secret, _lines in new_runs):
            raise NotEditable("a new line has a secret")
        yield Block(files=(), section=new.name, first=0, last=0, lines=tuple(line.code for line in new.lines))
        return

    old_runs = _split_at_secrets(old.lines, program, management_prefix)
    if len(old_runs) != len(new_runs):
        raise NotEditable("the edit is next to a secret")
    is_whole = len(old_runs) == 1 and not any(line.has_comment for line in old.lines)
    for (is_secret, old_lines), (becomes_secret, new_lines) in zip(old_runs, new_runs, strict=True):
        if _list_texts(old_lines) == _list_texts(new_lines):
            continue
        if is_secret or becomes_secret:
            raise NotEditable("a changed line has a secret")
        if not is_whole:
            old_lines, new_lines = _trim_to_changes(old_lines, new_lines)
        yield Block(
            files=(),
            section=old.name,
            first=old_lines[0].number,
            last=old_lines[-1].number,
            lines=tuple(line.code for line in new_lines if line.code or not line.has_comment),
            omits_comments=any(line.has_comment for line in new_lines),
        )


def _split_at_secrets(lines: Sequence[_Line], program: str, management_prefix: str) -> list[tuple[bool, list[_Line]]]:
    """Return the runs of lines that masking changes, and of those that it leaves as they are."""
    # Masking knows the paths of the API only without the prefix, which reports show as a setting of the brokers.
    codes = [line.code.replace(f" {clean(management_prefix)}/api/", " /api/") for line in lines]
    content = "".join(f"{code}\n" for code in codes).encode()
    secret_numbers = set()
    for line, code, masked in zip(lines, codes, read_masked_lines(MAIN_FILES[program], content), strict=True):
        if masked.text is None or masked.text.strip() != code.strip():
            secret_numbers.add(line.number)
    runs = groupby(lines, key=lambda line: line.number in secret_numbers)
    return [(is_secret, list(run)) for is_secret, run in runs]


def _trim_to_changes(old: list[_Line], new: list[_Line]) -> tuple[list[_Line], list[_Line]]:
    """Leave out the equal lines at both ends, but keep one to replace, and one to replace it with."""
    shortest = min(len(old), len(new))
    at_end = 0
    while at_end < shortest - 1 and old[-1 - at_end].text == new[-1 - at_end].text:
        at_end += 1
    at_start = 0
    while at_start + at_end < shortest - 1 and old[at_start].text == new[at_start].text:
        at_start += 1
    return old[at_start : len(old) - at_end], new[at_start : len(new) - at_end]


def _list_texts(lines: Sequence[_Line]) -> list[str]:
    return [line.text for line in lines]
