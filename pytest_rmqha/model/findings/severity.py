"""How serious a failure is. A check states the severity of its failure, and a diagnosis rule that of its defect."""

from __future__ import annotations

from enum import StrEnum


class Severity(StrEnum):
    """The kinds of problem, the most serious first. It orders the reports, and never changes a verdict."""

    LOSS = "loss"
    NO_START = "no_start"
    INCONSISTENCY = "inconsistency"
    OUTAGE = "outage"
    RISK = "risk"
    EXPOSURE = "exposure"
    OTHER = "other"
    UNDECIDED = "undecided"

    @property
    def rank(self) -> int:
        """The position in this order, which is 0 for the most serious."""
        return list(Severity).index(self)
