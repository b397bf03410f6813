"""What the copy supplies, translates or lacks for one line of the user's files, as a plan or a run stores it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

CONFIRMED = "confirmed"
"""The entry of ``known_failures`` that lists the assumptions which the user has confirmed on the hosts."""


class AssumptionKind(StrEnum):
    """The values are stored, and agreements contain them."""

    USER = "user"
    GROUP = "group"
    PROGRAM = "program"
    FOLDER = "folder"
    FILE = "file"
    INTERFACE = "interface"
    UNIT = "unit"
    NAME = "address of"
    NEIGHBOUR = "answer from"
    SYSCTL = "sysctl"
    SUDO = "sudo for"
    VARIABLE = "variable"
    REPORTER = "reporting program"
    SCRIPT = "script"
    PERMISSION = "permission to execute"
    TRANSLATION = "translation of"
    VERSION = "version of"
    PLUGIN = "plugin"
    LIMIT = "limit"
    CERTIFICATE = "certificate"
    KEY = "key of"
    ABSENCE = "absence of"
    """The folder shows that the host lacks it too, so it is no gap of the copy."""
    OTHER = "other"


@dataclass(frozen=True, kw_only=True)
class Assumption:
    """One thing that works in the copy, or is left out of it, and that the files do not show for the real host."""

    kind: AssumptionKind
    subject: str
    """What it is about, such as the name of the user. It stays the same if the line is moved."""
    text: str
    host: str = ""
    """The member that needs it, or "" if it concerns the whole deployment."""
    file: str = ""
    line: int = 0
    position: str = ""
    """The file and the line, from the user's folder."""
    is_essential: bool = False
    """Whether HAProxy's start or a tracked check depends on it."""
    is_invented: bool = False
    """Whether every plan and report names it. If it is also essential, a run is undecided until it is confirmed."""
    command: str = ""
    """A command that succeeds on the host if the assumption holds."""
    precondition: str = ""
    """What that command needs, worded to follow "run this on HOST"."""
    remedy: str = ""
    """For a gap that no confirmation can close, what to do instead."""
    confirmed_by: str = ""

    @property
    def name(self) -> str:
        """The text by which an agreement confirms it, such as "user monitor on lb1"."""
        return " ".join(f"{self.kind} {self.subject} on {self.host}".split())

    @property
    def is_blocking(self) -> bool:
        return self.is_essential and not self.confirmed_by


def group_assumptions(assumptions: Iterable[Assumption]) -> list[list[Assumption]]:
    """Return together those that differ only in their host and their line."""
    groups: dict[object, list[Assumption]] = {}
    for assumption in assumptions:
        key = (
            assumption.kind,
            assumption.subject,
            assumption.command,
            assumption.is_essential,
            assumption.confirmed_by,
        )
        groups.setdefault(key, []).append(assumption)
    return list(groups.values())
