"""Notes qualify a verdict: what was assumed, not tested or repeated, limited or at risk.

Only a condition changes it, from SAFE to SAFE with conditions. A condition is a way to lose messages or to hang that
depends on something which neither the files nor the run can decide. A known risk cannot lose a message.
The reports call it a weakness, because a risk is a finding in the files.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum


class NoteKind(StrEnum):
    """The kinds of note as they are stored, the most important first."""

    CONDITION = "condition"
    KNOWN_RISK = "known_risk"
    CLIENT_LIMIT = "client_limit"
    ASSUMPTION = "assumption"
    LOSS_BY_DESIGN = "loss_by_design"
    NOT_TESTED = "not_tested"
    REPEATED = "repeated"
    TESTED = "tested"


CONDITION = NoteKind.CONDITION
KNOWN_RISK = NoteKind.KNOWN_RISK
CLIENT_LIMIT = NoteKind.CLIENT_LIMIT
ASSUMPTION = NoteKind.ASSUMPTION
LOSS_BY_DESIGN = NoteKind.LOSS_BY_DESIGN
NOT_TESTED = NoteKind.NOT_TESTED
REPEATED = NoteKind.REPEATED
TESTED = NoteKind.TESTED
KINDS = tuple(NoteKind)
NAMES_IN_SUMMARY = 10


@dataclass(frozen=True)
class Note:
    """One statement about the queues, exchanges or policies in ``names``. ``kind`` equals a ``NoteKind``."""

    kind: str
    text: str
    names: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        # Notes are stored and passed between processes, and pytest-xdist cannot send a subclass of str.
        object.__setattr__(self, "kind", str(self.kind))


def merge_notes(notes: Iterable[Note]) -> list[Note]:
    """Return each statement once, with all of its names, the most important kind first."""
    names_by_statement: dict[tuple[str, str], list[str]] = {}
    for note in sorted(notes, key=lambda note: KINDS.index(note.kind)):
        names_by_statement.setdefault((note.kind, note.text), []).extend(note.names)
    return [Note(kind, text, tuple(dict.fromkeys(names))) for (kind, text), names in names_by_statement.items()]


def summarise_notes(notes: Iterable[Note]) -> list[str]:
    """Return a line for each note that limits the verdict. The sign-off document has all notes and all names."""
    return [_format_note(note) for note in merge_notes(notes) if note.kind != TESTED]


def _format_note(note: Note) -> str:
    kind = "weakness" if note.kind == KNOWN_RISK else note.kind.replace("_", " ")
    if not note.names:
        return f"{kind}: {note.text}"
    return f"{kind}: {format_list(note.names, NAMES_IN_SUMMARY)}: {note.text}"


def format_list(items: Sequence[object], most: int = 3, separator: str = ", ") -> str:
    """Format the first ``most`` items and count the rest: ``a, b, c and 2 more``."""
    text = separator.join(str(item) for item in items[:most])
    if len(items) > most:
        text += f" and {len(items) - most} more"
    return text


def format_count(number: int, noun: str) -> str:
    """Format a number with its noun: ``1 queue`` or ``2 queues``."""
    ending = "" if number == 1 else "s"
    return f"{number} {noun}{ending}"
