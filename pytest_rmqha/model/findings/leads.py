"""A lead: a setting that is worth a look after a failure that no rule explains. It is not blamed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

MAX_LEADS = 5

LeadBasis = Literal["changed", "removed", "differs", "extra", "missing"]
"""The first two compare with the files of ``--rmq-config-base``, and the others with the reference."""


@dataclass(frozen=True, kw_only=True)
class Lead:
    """A setting in which the stack differs from the deployed files, or from the reference."""

    file: str
    line: int | None = None
    """None if the setting is missing or was removed. ``text`` is then the line of the other stack."""
    text: str
    """The setting's name, and as much of its value as is known to be harmless."""
    basis: LeadBasis
    reference: str = ""
    """With the basis "differs", the line that the reference has instead."""

    @property
    def position(self) -> str:
        return self.file if self.line is None else f"{self.file}:{self.line}"
