"""A lead: a setting that is worth a look after a failure that no rule explains. It is not blamed."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from pytest_rmqha.model.findings.links import Link

MAX_LEADS = 5

LeadBasis = Literal["partner", "changed", "removed", "named", "page", "check", "address", "governs", "unset"]
"""Why it is a lead. "changed" and "removed" compare with the files of ``--rmq-config-base``."""


@dataclass(frozen=True, kw_only=True)
class Lead:
    """A line that governs the link at which a failure happened."""

    file: str
    line: int | None = None
    """None if the setting is not set, or was removed."""
    text: str
    """The setting's name, and as much of its value as is known to be harmless."""
    basis: LeadBasis
    link: Link | None = None
    """None if the failure has no known link."""
    partner: str = ""
    """With the basis "partner", the host whose files differ."""

    @property
    def position(self) -> str:
        return self.file if self.line is None else f"{self.file}:{self.line}"
