"""Shows an edit of ``rmqha fix`` as a diff of the user's files, with the path, line and section of each hunk."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from difflib import SequenceMatcher

from pytest_rmqha.base.escaping import escape
from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text_layout import wrap
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.model.notes import format_count
from pytest_rmqha.procedures.fix.workspace import Revision
from pytest_rmqha.report.terminal.masked_lines import MaskedLine, read_masked_lines
from pytest_rmqha.results.compare.files import NOT_SHOWN, SILENT

MAX_LINES = 24
"""For each file."""
MAX_LINE_LENGTH = 300
CHANGED_SILENTLY = f"changed {SILENT}"


@dataclass
class _Hunk:
    """Adjacent changes within one section. ``number`` is a line of the old file."""

    number: int
    section: str
    removed: list[MaskedLine] = field(default_factory=list)
    added: list[MaskedLine] = field(default_factory=list)

    @property
    def note(self) -> str:
        """Return why the hunk is shown without lines, if it is."""
        if any(line.text is None for line in (*self.removed, *self.added)):
            return NOT_SHOWN
        if _list_texts(self.removed) == _list_texts(self.added):
            return CHANGED_SILENTLY
        return ""

    @property
    def lines(self) -> list[str]:
        if self.note:
            return []
        removed = [f"-{text}" for text in _list_texts(self.removed)]
        added = [f"+{text}" for text in _list_texts(self.added)]
        return removed + added


def format_diff(before: Revision, after: Revision, width: int, originals: Revision | None = None) -> list[str]:
    """Return the changes between two revisions with the same paths. Secrets are masked, and comments left out.

    The line numbers are those of ``originals``, if earlier edits have turned these into ``before``.
    """
    lines = []
    for path, old in sorted(before.items()):
        new = after[path]
        if old.is_executable != new.is_executable:
            mode_change = "made" if new.is_executable else "no longer"
            lines.append(_clean(f"{path}: {mode_change} executable"))
        if old.content != new.content:
            old_lines = read_masked_lines(path, old.content)
            if originals and originals[path] != old:
                old_lines = _renumber(old_lines, read_masked_lines(path, originals[path].content))
            hunks = list(_find_hunks(old_lines, read_masked_lines(path, new.content)))
            lines += _format_hunks(path, hunks, width)
    return lines


def _renumber(lines: Sequence[MaskedLine], original: Sequence[MaskedLine]) -> list[MaskedLine]:
    """Give each line its original number. One that was added or changed gets that of its place."""
    matcher = SequenceMatcher(None, [line.identity for line in original], [line.identity for line in lines])
    renumbered = []
    for kind, start, _, new_start, new_end in matcher.get_opcodes():
        for offset, line in enumerate(lines[new_start:new_end]):
            index = start + offset if kind == "equal" else start
            renumbered.append(replace(line, number=_locate_insertion(original, index)))
    return renumbered


def _find_hunks(old: Sequence[MaskedLine], new: Sequence[MaskedLine]) -> Iterator[_Hunk]:
    matcher = SequenceMatcher(None, [line.identity for line in old], [line.identity for line in new])
    for kind, start, end, new_start, new_end in matcher.get_opcodes():
        if kind == "equal":
            continue
        removed = _group_by_section(old[start:end])
        added = _group_by_section(new[new_start:new_end])
        for section in {**removed, **added}:
            number = removed[section][0].number if removed[section] else _locate_insertion(old, end)
            yield _Hunk(number=number, section=section, removed=removed[section], added=added[section])


def _group_by_section(lines: Sequence[MaskedLine]) -> defaultdict[str, list[MaskedLine]]:
    groups = defaultdict(list)
    for line in lines:
        if not line.is_blank:
            groups[line.section].append(line)
    return groups


def _locate_insertion(old: Sequence[MaskedLine], index: int) -> int:
    """Return the number of the line before which something is inserted, which may be one past the last."""
    if index < len(old):
        return old[index].number
    return old[-1].number + 1 if old else 1


def _format_hunks(path: str, hunks: Sequence[_Hunk], width: int) -> list[str]:
    if not hunks:
        return _format_note(path, CHANGED_SILENTLY, width)

    lines = []
    room = MAX_LINES
    for hunk in hunks:
        if room > 0:
            heading = ", ".join(filter(None, [f"{path}:{hunk.number}", hunk.section]))
            lines += _format_note(heading, hunk.note, width) if hunk.note else [_clean(heading)]
            lines += [_clean(line) for line in hunk.lines[:room]]
        room -= len(hunk.lines) or 1
    if room < 0:
        lines.append(f"and {format_count(-room, 'more line')}")
    return lines


def _format_note(heading: str, note: str, width: int) -> list[str]:
    return wrap(note, width, first=f"{_clean(heading)}: ")


def _list_texts(lines: Sequence[MaskedLine]) -> list[str]:
    return [line.text for line in lines if line.text]


def _clean(text: str) -> str:
    return sanitise(truncate(escape(text), MAX_LINE_LENGTH))
