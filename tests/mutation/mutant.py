"""One change to the reference configuration, and what the gate must make of it."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from tests.mutation.edits import Edit, copy_reference, write_edited

REFERENCE = Path(__file__).resolve().parents[2] / "compose" / "reference"
LINES = REFERENCE.parent / "lines"

BRING_UP = ("G3",)
"""For what shows before anything is done: the cheapest scenario there is. It needs the stack to come up whole."""


def write_reference(line: str, folder: Path) -> Path:
    """The reference of a RabbitMQ line, whole, at ``folder``."""
    return copy_reference(REFERENCE, folder, _over(line))


def _over(line: str) -> Path | None:
    return LINES / line if (LINES / line).is_dir() else None


@dataclass(frozen=True)
class Mutant:
    """``scenarios``: ids that bite it. ``because``: a pattern of the line that a red run must have, naming the measure.

    ``missed``: why the gate misses it, always or by chance; empty if it must be caught. Such a mutant is still run, and may have
    either outcome. ``line``: the RabbitMQ line whose reference is changed.

    ``blamed``: (file, text) of the line that is to blame beside the changed ones: the heading of a list that has lost an entry,
    the line that runs a file whose mode is wrong. It decides nothing of a run, so no result expires with it.
    """

    id: str
    bad: str
    bites: str
    edits: tuple[Edit, ...]
    scenarios: tuple[str, ...]
    because: str
    missed: str = ""
    line: str = "3.10"
    blamed: tuple[str, str] | None = field(default=None, repr=False)

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.edits, over=_over(self.line))

    def without_mistake(self, folder: Path) -> Path:
        """What the mistake was made in, whole, at ``folder``."""
        return write_reference(self.line, folder)


@dataclass(frozen=True)
class MutantOfStack(Mutant):
    """A mistake in a stack that differs from the reference in more than that: ``around`` are the edits that are no mistake."""

    around: tuple[Edit, ...] = ()

    def write(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, (*self.around, *self.edits), over=_over(self.line))

    def without_mistake(self, folder: Path) -> Path:
        return write_edited(REFERENCE, folder, self.around, over=_over(self.line))


@dataclass(frozen=True)
class Harmless:
    """A change after which every promise still holds. ``scenarios``: those that look at what was changed.

    ``untouched``: no change at all but the reference byte for byte, as a folder of somebody's own.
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
        return write_edited(REFERENCE, folder, self.edits, over=_over(self.line))
