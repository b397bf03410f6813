"""What differs in effect from the deployed files, as a plan or a run stores it."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum, auto

DECLARED = "declared"
"""The key that every section, object and file has. It is added and removed with that."""


class Program(StrEnum):
    """What reads a setting, in the order in which differences are listed. The values are stored."""

    RABBITMQ = auto()
    HAPROXY = auto()
    KEEPALIVED = auto()
    HOST = auto()
    FILE = auto()
    """A member's file whose meaning is not known, such as a script."""
    OTHER_FILE = auto()
    """A file in the folder that no member of the copy gets."""
    DEFINITIONS = auto()


@dataclass(frozen=True, kw_only=True)
class ListedDifference:
    """One setting that differs, on all ``members`` where it differs alike. Equal values differ in a masked part."""

    program: Program
    members: tuple[str, ...] = ()
    scope: str = ""
    key: str
    before: str | None
    """None if it is new."""
    after: str | None
    """None if it is removed."""
    file: str = ""
    """Where the first of the members sets it. A removed setting is cited in the deployed files."""
    line: int | None = None
