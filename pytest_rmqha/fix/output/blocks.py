"""Cuts the edited sections of a balancer's files into blocks that can be shown, and pasted over the old lines.

A block is a whole section, unless that has a secret or a comment, which no report shows. It then has only the lines
from the first change to the last, and a secret between them divides it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby
from typing import NamedTuple

from pytest_rmqha.base.masking.known import clean
from pytest_rmqha.fix.output.masked_lines import read_masked_lines
from pytest_rmqha.formats.config_file import ConfigFile
from pytest_rmqha.formats.editing.changes import NotEditable
from pytest_rmqha.formats.haproxy.parser import read_sections
from pytest_rmqha.formats.keepalived.parser import ReadLine, parse_statements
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


def list_changed_sections(files: EditedFiles, program: str) -> list[str]:
    """Return names such as "backend amqp". Raise NotEditable if anything but the program's sections has changed."""
    names = []
    for old_file, new_file in files.items():
        names += [clean(old.name) for old, _new in _pair_changed_sections(old_file, new_file, program)]
    return list(dict.fromkeys(names))


def list_blocks(files: EditedFiles, program: str) -> list[Block]:
    """Return each block once, with all its files. Raise NotEditable if a changed line has a secret."""
    paths_by_block: dict[Block, list[str]] = {}
    for old_file, new_file in files.items():
        blocks: list[Block] = []
        for old, new in _pair_changed_sections(old_file, new_file, program):
            blocks += _cut_section(old, new, program)
        for block in blocks:
            paths_by_block.setdefault(block, []).append(old_file.shown_path)
    blocks = [replace(block, files=tuple(paths)) for block, paths in paths_by_block.items()]
    return sorted(blocks, key=lambda block: (-block.first, block.files))


def _pair_changed_sections(old: ConfigFile, new: ConfigFile, program: str) -> Iterator[tuple[_Section, _Section]]:
    is_other_program = old.name.endswith(".cfg") != (program == "haproxy")
    old_sections = _split_sections(old, program)
    new_sections = _split_sections(new, program)
    if old.is_script or is_other_program or len(old_sections) != len(new_sections):
        raise NotEditable("the edit reaches beyond the existing sections")
    for old_section, new_section in zip(old_sections, new_sections, strict=True):
        if _list_texts(old_section.lines) != _list_texts(new_section.lines):
            if not old_section.name:
                raise NotEditable("the edit is outside any section")
            yield old_section, new_section


def _split_sections(file: ConfigFile, program: str) -> list[_Section]:
    """Return the sections, after a nameless one for what precedes them. Each ends with its last statement."""
    if program == "haproxy":
        names = {each.lines[0].number: f"{each.kind} {each.name}".strip() for each in read_sections(file)[1:]}
    else:
        statements = parse_statements(ReadLine(file, number, code) for number, code in file.bare_lines)
        names = {statement.heading.number: statement.block[0] for statement in statements if statement.block}

    sections = [_Section("", [])]
    for (number, code), text in zip(file.bare_lines, file.lines, strict=True):
        if number in names:
            sections.append(_Section(names[number], []))
        sections[-1].lines.append(_Line(number, text.rstrip(), code.rstrip()))
    for section in sections:
        while section.lines and not section.lines[-1].code:
            section.lines.pop()
    return sections


def _cut_section(old: _Section, new: _Section, program: str) -> Iterator[Block]:
    old_runs = _split_at_secrets(old.lines, program)
    new_runs = _split_at_secrets(new.lines, program)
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
            section=clean(old.name),
            first=old_lines[0].number,
            last=old_lines[-1].number,
            lines=tuple(line.code for line in new_lines if line.code or not line.has_comment),
            omits_comments=any(line.has_comment for line in new_lines),
        )


def _split_at_secrets(lines: Sequence[_Line], program: str) -> list[tuple[bool, list[_Line]]]:
    """Return the runs of lines that masking changes, and of those that it leaves as they are."""
    content = "".join(f"{line.code}\n" for line in lines).encode()
    secret_numbers = set()
    for line, masked in zip(lines, read_masked_lines(MAIN_FILES[program], content), strict=True):
        if masked.text is None or masked.text.strip() != line.code.strip():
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
