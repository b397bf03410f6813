"""Shows an edit of ``rmqha fix`` as a diff of the user's files, with the path, line and section of each hunk."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import SequenceMatcher

from pytest_rmqha.base.masking.words import sanitise
from pytest_rmqha.base.text.escaping import escape
from pytest_rmqha.base.text.text_layout import wrap
from pytest_rmqha.base.waiting import truncate
from pytest_rmqha.edits.masked_lines import MaskedLine, read_masked_lines
from pytest_rmqha.edits.workspace import Revision
from pytest_rmqha.model.findings.notes import format_count
from pytest_rmqha.results.compare.files import NOT_SHOWN, SILENT

MAX_LINES = 24
"""For each file, or for the hunks that several files share."""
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

    @property
    def identity(self) -> Hashable:
        """What the same change in another file has too. Lines that only look alike once masked differ in it."""
        removed = tuple(line.identity for line in self.removed)
        added = tuple(line.identity for line in self.added)
        return self.section, removed, added, tuple(self.lines)


_SharedHunk = dict[str, _Hunk]
"""The same change in one or more files, by path."""


def format_diff(before: Revision, after: Revision, width: int, originals: Revision | None = None) -> list[str]:
    """Return the changes between two revisions with the same paths. Secrets are masked, and comments left out.

    A change that is the same in several files is shown once.
    The line numbers are those of ``originals``, if earlier edits have turned these into ``before``.
    """
    paths_by_note: defaultdict[str, list[str]] = defaultdict(list)
    hunks_by_path = {}
    for path, old in sorted(before.items()):
        new = after[path]
        if old.is_executable != new.is_executable:
            mode_change = "made executable" if new.is_executable else "no longer executable"
            paths_by_note[mode_change].append(path)
        if old.content != new.content:
            old_lines = read_masked_lines(path, old.content)
            if originals and originals[path] != old:
                old_lines = _renumber(old_lines, read_masked_lines(path, originals[path].content))
            hunks_by_path[path] = list(_find_hunks(old_lines, read_masked_lines(path, new.content)))
            if not hunks_by_path[path]:
                paths_by_note[CHANGED_SILENTLY].append(path)

    lines = []
    for note, paths in paths_by_note.items():
        lines += _format_heading(paths, note, width)
    for shared_hunks in _merge_hunks(hunks_by_path):
        lines += _format_hunks(shared_hunks, width)
    return lines


def _merge_hunks(hunks_by_path: Mapping[str, Sequence[_Hunk]]) -> list[list[_SharedHunk]]:
    """Merge the equal hunks of different files, and group the results by the files that have them."""
    shared_hunks: defaultdict[Hashable, _SharedHunk] = defaultdict(dict)
    for path, hunks in hunks_by_path.items():
        occurrences: Counter[Hashable] = Counter()  # one file can have the same change twice
        for hunk in hunks:
            identity = hunk.identity
            occurrences[identity] += 1
            shared_hunks[identity, occurrences[identity]][path] = hunk

    groups_by_paths: defaultdict[tuple[str, ...], list[_SharedHunk]] = defaultdict(list)
    for shared_hunk in shared_hunks.values():
        groups_by_paths[tuple(shared_hunk)].append(shared_hunk)
    return list(groups_by_paths.values())


def _renumber(lines: Sequence[MaskedLine], original: Sequence[MaskedLine]) -> list[MaskedLine]:
    """Give each line its original number. One that was added or changed gets that of its place."""
    indexes: list[int] = []
    start = 0
    for index, new_index in _pair_equal_lines(original, lines):
        indexes += [start] * (new_index - len(indexes))
        indexes.append(index)
        start = index + 1
    return [replace(line, number=_locate_insertion(original, indexes[index])) for index, line in enumerate(lines)]


def _pair_equal_lines(old: Sequence[MaskedLine], new: Sequence[MaskedLine]) -> Iterator[tuple[int, int]]:
    """Yield both indexes of each unchanged line, and then the two lengths.

    The lines that only one side has are left out first. Otherwise, the matcher would search again after each of them.
    """
    shared = {line.identity for line in old} & {line.identity for line in new}
    old_shared = {index: line.identity for index, line in enumerate(old) if line.identity in shared}
    new_shared = {index: line.identity for index, line in enumerate(new) if line.identity in shared}
    old_indexes = list(old_shared)
    new_indexes = list(new_shared)
    matcher = SequenceMatcher(None, list(old_shared.values()), list(new_shared.values()))
    for start, new_start, size in matcher.get_matching_blocks():
        for offset in range(size):
            yield old_indexes[start + offset], new_indexes[new_start + offset]
    yield len(old), len(new)


def _find_hunks(old: Sequence[MaskedLine], new: Sequence[MaskedLine]) -> Iterator[_Hunk]:
    start = new_start = 0
    for end, new_end in _pair_equal_lines(old, new):
        removed = _group_by_section(old[start:end])
        added = _group_by_section(new[new_start:new_end])
        for section in {**removed, **added}:
            number = removed[section][0].number if removed[section] else _locate_insertion(old, end)
            yield _Hunk(number=number, section=section, removed=removed[section], added=added[section])
        start = end + 1
        new_start = new_end + 1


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


def _format_hunks(shared_hunks: Sequence[_SharedHunk], width: int) -> list[str]:
    lines = []
    room = MAX_LINES
    for shared_hunk in shared_hunks:
        hunk, *_ = shared_hunk.values()
        if room > 0:
            places = [f"{path}:{its_hunk.number}" for path, its_hunk in shared_hunk.items()]
            lines += _format_heading([*places, hunk.section], hunk.note, width)
            lines += [_clean(line) for line in hunk.lines[:room]]
        room -= len(hunk.lines) or 1
    if room < 0:
        lines.append(f"and {format_count(-room, 'more line')}")
    return lines


def _format_heading(names: Sequence[str], note: str, width: int) -> list[str]:
    lines = wrap(", ".join(_clean(name) for name in names if name), width)
    if note:
        last_line = lines.pop()
        lines += wrap(note, width, first=f"{last_line}: ")
    return lines


def _list_texts(lines: Sequence[MaskedLine]) -> list[str]:
    return [line.text for line in lines if line.text]


def _clean(text: str) -> str:
    return sanitise(truncate(escape(text), MAX_LINE_LENGTH))
