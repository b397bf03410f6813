"""The diagnosis of a failure: suspect lines in the user's configuration, and what the hosts reported."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from pytest_rmqha.base.masking.known import clean

MAX_SHOWN = 4
REJECTED_DEFINITION = "definitions.rejected"
"""The ``rule`` of an entry that a broker has rejected. Unlike a suspect line, it is known to be the cause."""


@dataclass(frozen=True)
class Location:
    """A suspect line, or a file that lacks a setting. It is a hint: no outcome depends on it.

    ``file`` opens from the folder that the user has named. ``text`` quotes the line with secrets masked, or names what
    is missing from its section or file. ``why`` explains how this causes the failure, ``fix`` is the change to make,
    and ``rule`` is the id of the diagnosis rule, if one found it. ``subject`` names the entry of the definitions, such
    as "queue orders in vhost /", because an export may have all of them on one line. ``is_reported`` says that
    the program that failed has named the line itself, which ranks it before every suspect.
    """

    file: str
    line: int | None = None
    text: str = ""
    why: str = ""
    fix: str = ""
    rule: str = ""
    subject: str = ""
    is_reported: bool = False

    def __post_init__(self) -> None:
        object.__setattr__(self, "text", clean(self.text))
        object.__setattr__(self, "why", clean(self.why))

    @property
    def position(self) -> str:
        return self.file if self.line is None else f"{self.file}:{self.line}"

    @property
    def quote(self) -> str:
        """The text, after the entry that has it."""
        return f"{self.subject}: {self.text}" if self.subject else self.text

    def __str__(self) -> str:
        reason = f" ({self.why})" if self.why else ""
        return f"{self.position}: {self.quote}{reason}"


@dataclass(frozen=True)
class Diagnosis:
    """The suspect lines and the hosts' findings for some ``symptoms``.

    ``str()`` is the end of a one-line failure message. ``cleared`` has the paths of files that only healthy hosts use.
    """

    locations: tuple[Location, ...] = ()
    findings: tuple[str, ...] = ()
    cleared: frozenset[str] = frozenset()
    symptoms: tuple[str, ...] = ()

    def __str__(self) -> str:
        return "".join(f"; {finding}" for finding in self.findings) + format_locations(self.locations)


def format_locations(locations: Sequence[Location], most: int = MAX_SHOWN) -> str:
    """Return the end of a one-line failure message, or an empty string without locations."""
    if not locations:
        return ""
    parts = [str(location) for location in locations[:most]]
    if len(locations) > most:
        parts.append(f"and {len(locations) - most} more")
    return "; see " + ", ".join(parts)
