"""Notes qualify a verdict without changing it: what was assumed, what was not tested, and what is known to be at risk."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

KNOWN_RISK, ASSUMPTION, LOSS_BY_DESIGN, NOT_TESTED, TESTED = KINDS = (
    "known_risk",
    "assumption",
    "loss_by_design",
    "not_tested",
    "tested",
)


@dataclass(frozen=True)
class Note:
    """One statement about the queues, exchanges or policies in ``names``. ``kind`` is one of ``KINDS``."""

    kind: str
    text: str
    names: tuple[str, ...] = ()


def merge_notes(notes: Iterable[Note]) -> list[Note]:
    """Return each statement once, with all of its names, the most important kind first."""
    names: dict[tuple[str, str], dict[str, None]] = {}
    for note in sorted(notes, key=lambda note: KINDS.index(note.kind)):
        names.setdefault((note.kind, note.text), {}).update(dict.fromkeys(note.names))
    return [Note(kind, text, tuple(merged)) for (kind, text), merged in names.items()]


def summarise_notes(notes: Iterable[Note]) -> list[str]:
    """Return a line for each note that limits the verdict. The sign-off document has all notes and all names."""
    return [
        f"{note.kind.replace('_', ' ')}: {format_list(note.names, 10) + ': ' if note.names else ''}{note.text}"
        for note in merge_notes(notes)
        if note.kind != TESTED
    ]


def format_list(items: Sequence[object], most: int = 3, separator: str = ", ") -> str:
    return separator.join(map(str, items[:most])) + (f" and {len(items) - most} more" if len(items) > most else "")


def format_count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
