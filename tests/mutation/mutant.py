"""The cases of the mutation benchmark: changes to the reference configuration, with their expected results."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from tests.mutation.edits import Edit, copy_reference, write_edited

REFERENCE = Path(__file__).resolve().parents[2] / "compose" / "reference"
LINES = REFERENCE.parent / "lines"

BRING_UP = ("G3",)
"""The cheapest scenario, for mistakes that already prevent the stack from becoming healthy."""


def write_reference(series: str, folder: Path) -> Path:
    """Write the complete reference configuration of a release series to ``folder``."""
    return copy_reference(REFERENCE, folder, _find_overlay(series))


def _find_overlay(series: str) -> Path | None:
    return LINES / series if (LINES / series).is_dir() else None


@dataclass(frozen=True)
class Mutant:
    """A configuration mistake that the gate must catch."""

    id: str
    description: str
    """A description of the mistake."""
    exposed_by: str
    """The kinds of fault that expose it, such as KILL or PART. S means that no fault is needed."""
    edits: tuple[Edit, ...]
    scenarios: tuple[str, ...]
    """The ids of the scenarios that expose it."""
    expected_failure: str
    """A regular expression that the failure message must match."""
    miss_reason: str = ""
    """Why the gate can miss it, or empty if it must be caught. The mutant is run in either case."""
    series: str = "3.10"
    """The release series whose reference is changed."""
    blamed: tuple[str, str] | None = None
    """The file and text of an unchanged line that is also a correct suspect, such as the heading of an edited list."""

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.edits, over=_find_overlay(self.series))

    def without_mistake(self, folder: Path) -> Path:
        """Write the same configuration without the mistake to ``folder``."""
        return write_reference(self.series, folder)


@dataclass(frozen=True)
class MutantOfStack(Mutant):
    """A mistake in a stack that also differs from the reference by the harmless edits ``base_edits``."""

    base_edits: tuple[Edit, ...] = ()

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, (*self.base_edits, *self.edits), over=_find_overlay(self.series))

    def without_mistake(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.base_edits, over=_find_overlay(self.series))


@dataclass(frozen=True)
class Harmless:
    """A change after which every promise still holds.

    It runs the whole gate. ``scenarios`` are the ids of those that examine the change, which the gate must not leave
    out. ``is_control`` marks a control: an exact copy of the reference, passed to the gate as a user's folder.
    """

    id: str
    description: str
    edits: tuple[Edit, ...]
    scenarios: tuple[str, ...]
    is_control: bool = False
    series: str = "3.10"

    def write(self, folder: Path) -> Path:
        if self.is_control and not self.edits:
            return write_reference(self.series, folder)
        return write_edited(REFERENCE, folder, self.edits, over=_find_overlay(self.series))
