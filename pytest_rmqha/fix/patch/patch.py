"""Writes repairs as a patch that ``git apply`` accepts, in which each hunk says what it is for."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from difflib import SequenceMatcher
from pathlib import Path, PurePosixPath

from pytest_rmqha.base.outputs import PRIVATE, OutputKind
from pytest_rmqha.edits.workspace import FileState, Revision

CONTEXT_LINES = 3
FIRST_LINE = b"# Written by rmqha fix. It may contain secrets.\n"
KIND = OutputKind("patch of rmqha fix", rb"\A" + re.escape(FIRST_LINE))
OPTION = "--patch"
_LINE = re.compile(rb"[^\n]*\n|[^\n]+")
"""Matches a line as Git delimits it."""
_NEEDS_QUOTES = re.compile(rb'[^\x21-\x7e]|["\\]')
"""Matches a byte that Git writes as an escape in a path, such as a space or a part of ``é``."""

Opcode = tuple[str, int, int, int, int]


@dataclass(frozen=True)
class PatchStep:
    """The files after one more edit, and the sentence for its hunks."""

    revision: Revision
    note: str


def format_patch(
    originals: Revision, steps: Sequence[PatchStep], prefix: PurePosixPath, heading: Sequence[str]
) -> bytes:
    """Return the patch from ``originals`` to the last step, or nothing if no file differs."""
    parts: list[bytes] = []
    for name, original in sorted(originals.items()):
        states = [step.revision.get(name, original) for step in steps]
        if states and states[-1] != original:
            parts += _format_file(prefix / name, original, states, [step.note for step in steps])
    if not parts:
        return b""
    comments = [f"# {line}\n".encode() for line in heading]
    return b"".join([FIRST_LINE, *comments, b"\n", *parts])


def _format_file(
    path: PurePosixPath, original: FileState, states: Sequence[FileState], notes: Sequence[str]
) -> Iterator[bytes]:
    final = states[-1]
    old_name = _quote(f"a/{path}")
    new_name = _quote(f"b/{path}")
    if final.is_executable != original.is_executable:  # such a change has no hunk
        first_change = [state.is_executable for state in states].index(final.is_executable)
        yield f"# {notes[first_change]}\n".encode()
    yield b"diff --git %s %s\n" % (old_name, new_name)
    if final.is_executable != original.is_executable:
        yield b"old mode %s\nnew mode %s\n" % (_format_mode(original), _format_mode(final))
    if final.content == original.content:
        return

    yield b"--- %s\n+++ %s\n" % (old_name, new_name)
    old_lines = _split(original)
    new_lines = _split(final)
    hunks = list(SequenceMatcher(None, old_lines, new_lines).get_grouped_opcodes(CONTEXT_LINES))
    notes_by_hunk: list[list[str]] = [[] for _ in hunks]
    for step, position in _list_changed_positions(original, states):
        nearest = min(range(len(hunks)), key=lambda index: _measure_distance(hunks[index], position))
        notes_by_hunk[nearest].append(notes[step])
    for hunk, hunk_notes in zip(hunks, notes_by_hunk, strict=True):
        yield from _format_hunk(hunk, old_lines, new_lines, " | ".join(dict.fromkeys(hunk_notes)))


def _list_changed_positions(original: FileState, states: Sequence[FileState]) -> Iterator[tuple[int, int]]:
    """Yield the number of a step, with the index of each original line at which it has changed something."""
    lines = _split(original)
    origins = list(range(len(lines) + 1))  # for each present line, and for the end of the file
    for step, state in enumerate(states):
        next_lines = _split(state)
        if next_lines == lines:
            continue
        next_origins = []
        for kind, start, end, new_start, new_end in SequenceMatcher(None, lines, next_lines).get_opcodes():
            if kind == "equal":
                next_origins += origins[start:end]
            else:
                yield step, origins[start]
                next_origins += [origins[start]] * (new_end - new_start)
        origins = [*next_origins, origins[-1]]
        lines = next_lines


def _measure_distance(hunk: Sequence[Opcode], position: int) -> int:
    _, start, _, _, _ = hunk[0]
    _, _, end, _, _ = hunk[-1]
    return max(start - position, position - end, 0)


def _format_hunk(hunk: Sequence[Opcode], old: Sequence[bytes], new: Sequence[bytes], note: str) -> Iterator[bytes]:
    _, old_start, _, new_start, _ = hunk[0]
    _, _, old_end, _, new_end = hunk[-1]
    yield f"@@ -{_format_range(old_start, old_end)} +{_format_range(new_start, new_end)} @@ {note}\n".encode()
    for kind, start, end, start_in_new, end_in_new in hunk:
        if kind == "equal":
            yield from _mark(b" ", old[start:end])
        else:
            yield from _mark(b"-", old[start:end])
            yield from _mark(b"+", new[start_in_new:end_in_new])


def _mark(sign: bytes, lines: Sequence[bytes]) -> Iterator[bytes]:
    for line in lines:
        yield sign + line
        if not line.endswith(b"\n"):
            yield b"\n\\ No newline at end of file\n"


def _format_range(start: int, end: int) -> str:
    return f"{start + 1},{end - start}" if end > start else f"{start},0"


def _split(state: FileState) -> list[bytes]:
    return _LINE.findall(state.content)


def _format_mode(state: FileState) -> bytes:
    return b"100755" if state.is_executable else b"100644"


def _quote(path: str) -> bytes:
    plain = os.fsencode(path)
    escaped = _NEEDS_QUOTES.sub(lambda byte: b"\\%03o" % ord(byte[0]), plain)
    return plain if escaped == plain else b'"%s"' % escaped


def is_replaceable(path: Path) -> bool:
    """Return whether the path holds a patch that this command has written."""
    return KIND.is_at(path) and not path.is_symlink()


def refuse_unusable_path(path: Path) -> None:
    """Raise UserInputError unless a patch can be saved there without destroying anything."""
    KIND.require_place(path, OPTION)


def save_patch(path: Path, patch: bytes) -> None:
    """Save a patch that only its owner can read, whatever the mode of an earlier one."""
    KIND.write(path, patch, OPTION, mode=PRIVATE)
