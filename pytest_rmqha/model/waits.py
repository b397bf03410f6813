"""The length of a wait, which is either measured or bounded."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

MATERIAL_SECONDS = 3.0
MATERIAL_FACTOR = 1.25


class Precision(StrEnum):
    """How a length is known. The locales have the wording under ``wait_VALUE``."""

    MEASURED = "measured"
    AT_MOST = "at_most"
    """The run did not sit the wait out, but a heartbeat would have ended it by then."""
    AT_LEAST = "at_least"
    """The wait had not ended, and nothing is known to end it."""


@dataclass(frozen=True)
class WaitLength:
    """``precision`` equals a ``Precision``."""

    seconds: float
    precision: str = Precision.MEASURED.value

    def __post_init__(self) -> None:
        # Lengths are stored and passed between processes, and pytest-xdist cannot send a subclass of str.
        object.__setattr__(self, "precision", str(self.precision))
        object.__setattr__(self, "seconds", round(self.seconds, 3))

    @property
    def rank(self) -> tuple[bool, float]:
        """A key that sorts the worst wait last. One without an end is worse than any other."""
        return self.precision == Precision.AT_LEAST, self.seconds


def find_longest(waits: Iterable[WaitLength]) -> WaitLength:
    return max(waits, key=lambda wait: wait.rank, default=WaitLength(0.0))


def is_materially_longer(seconds: float, than: float) -> bool:
    """Return whether a wait exceeds another by more than two clients usually differ under the same fault."""
    return seconds >= max(than + MATERIAL_SECONDS, than * MATERIAL_FACTOR)
