"""The cases of the mutation benchmark: changes to the reference configuration, with their expected results.

The repr of a case is part of its fingerprint: renaming a class or a field expires the stored results.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from tests.mutation.edits import Edit, copy_reference, write_edited

REFERENCE = Path(__file__).resolve().parents[2] / "compose" / "reference"
LINES = REFERENCE.parent / "lines"

BRING_UP = ("G3",)
"""The cheapest scenario, for mistakes that already prevent the stack from becoming healthy."""


def write_reference(line: str, folder: Path) -> Path:
    """Write the complete reference configuration of a release series to ``folder``."""
    return copy_reference(REFERENCE, folder, _find_overlay(line))


def _find_overlay(line: str) -> Path | None:
    return LINES / line if (LINES / line).is_dir() else None


@dataclass(frozen=True)
class Mutant:
    """A configuration mistake that the gate must catch."""

    id: str
    bad: str
    """A description of the mistake."""
    bites: str
    """The kinds of fault that expose it, such as KILL or PART. S means that no fault is needed."""
    edits: tuple[Edit, ...]
    scenarios: tuple[str, ...]
    """The ids of the scenarios that expose it."""
    because: str
    """A regular expression that the failure message must match."""
    missed: str = ""
    """Why the gate can miss it, or empty if it must be caught. The mutant is run in either case."""
    line: str = "3.10"
    """The release series whose reference is changed."""
    blamed: tuple[str, str] | None = field(default=None, repr=False)
    """The file and text of an unchanged line that is also a correct suspect, such as the heading of an edited list.

    It does not affect a run, so it is left out of the fingerprint.
    """

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.edits, over=_find_overlay(self.line))

    def without_mistake(self, folder: Path) -> Path:
        """Write the same configuration without the mistake to ``folder``."""
        return write_reference(self.line, folder)


@dataclass(frozen=True)
class MutantOfStack(Mutant):
    """A mistake in a stack that also differs from the reference by the harmless edits ``around``."""

    around: tuple[Edit, ...] = ()

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, (*self.around, *self.edits), over=_find_overlay(self.line))

    def without_mistake(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.around, over=_find_overlay(self.line))


@dataclass(frozen=True)
class Harmless:
    """A change after which every promise still holds.

    ``scenarios`` are the ids of those that examine the change. ``untouched`` marks a control: an exact copy of the
    reference, passed to the gate as a user's folder.
    """

    id: str
    what: str
    edits: tuple[Edit, ...]
    scenarios: tuple[str, ...]
    untouched: bool = False
    line: str = "3.10"

    def write(self, folder: Path) -> Path:
        if self.untouched and not self.edits:
            return write_reference(self.line, folder)
        return write_edited(REFERENCE, folder, self.edits, over=_find_overlay(self.line))
