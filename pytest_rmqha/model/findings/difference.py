"""Defines ``Difference``: one way in which the copy that a run tests differs from the user's stack, or may differ.

Importers record what they guess and substitute. The container back end adds what the files need from their hosts, and
what a running copy turns out to lack. The ``effect`` of each says what that means for the reports and the verdict.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, StrEnum, auto

from pytest_rmqha.base.text.location import Location

CONFIRMED = "confirmed"
"""The entry of ``known_failures`` that lists the assumptions which the user has confirmed on the hosts."""

# The subjects of the differences that an option can make obsolete.
BROKER_IMAGE = "the brokers' image"
BROKER_VERSION = "the brokers' version"
BALANCER_IMAGE = "the balancers' image"
FEATURE_FLAGS = "the feature flags"


class DifferenceKind(StrEnum):
    """What differs. The values are stored, and agreements contain them."""

    GUESS = "guess"
    """The files leave something open, and the copy settles it."""
    SUBSTITUTION = "substitution"
    """The files state something, and the copy has something else."""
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
    CHECK = "check"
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


class Effect(Enum):
    """What a difference does to the reports and to the verdict. One is new if the deployed files do not have it."""

    ROUTINE = auto()
    """It says nothing about this deployment in particular, so ``rmqha`` prints it only with -v."""
    NAMED_IF_NEW = auto()
    NAMED = auto()
    """Every plan and report names it."""
    UNTESTED = auto()
    """Reports also list it among the things that were not tested."""
    UNDECIDED_IF_NEW = auto()
    """If it is new, ``--fail-on-new`` is undecided until the agreement confirms it."""
    UNDECIDED = auto()
    """Every run is undecided until the agreement confirms it."""
    INCOMPLETE = auto()
    """The run is INCOMPLETE at best. A scenario that depends on it raises ``GapInCopy``, and is undecided."""


def choose_effect(*, is_essential: bool, is_invented: bool = False) -> Effect:
    """Return the effect of something that the copy assumes about a host.

    It is essential if HAProxy's start or a tracked check depends on it. It is invented if the copy makes it up.
    """
    if is_invented:
        return Effect.UNDECIDED if is_essential else Effect.NAMED
    return Effect.UNDECIDED_IF_NEW if is_essential else Effect.NAMED_IF_NEW


@dataclass(frozen=True, kw_only=True)
class Difference:
    """One thing that the copy supplies, replaces or lacks."""

    kind: DifferenceKind
    effect: Effect
    text: str
    subject: str = ""
    """What it is about, such as the name of a user. It stays the same if the line is moved."""
    location: Location | None = None
    """The line that needs it."""
    path: str = ""
    """The full path of that line's file, for annotations in CI."""
    host: str = ""
    """The member that needs it, or "" if it concerns the whole deployment."""
    broker_version: str = ""
    """The RabbitMQ version of a running broker that lacks it. An upgrade has several."""
    command: str = ""
    """A command that succeeds on the user's host if that is like the copy."""
    precondition: str = ""
    """What that command needs, worded to follow "run this on HOST"."""
    remedy: str = ""
    """If no confirmation can settle it, what to do instead."""
    confirmed_by: str = ""

    @property
    def name(self) -> str:
        """The text by which an agreement confirms it, such as "user monitor on lb1"."""
        return " ".join(f"{self.kind} {self.subject} on {self.host}".split())

    @property
    def position(self) -> str:
        return self.location.position if self.location else ""

    @property
    def line(self) -> int | None:
        return self.location.line if self.location else None

    @property
    def is_essential(self) -> bool:
        return self.effect in (Effect.UNDECIDED, Effect.UNDECIDED_IF_NEW)

    @property
    def is_always_named(self) -> bool:
        return self.effect not in (Effect.NAMED_IF_NEW, Effect.UNDECIDED_IF_NEW)

    @property
    def is_blocking(self) -> bool:
        return self.is_essential and not self.confirmed_by


def locate_need(file: str, line: int) -> Location:
    """Return the location of a line for which the copy assumes something. ``line`` is 0 for a whole file."""
    return Location(file, line or None, fix="Make sure that the host has what this line needs.")


def make_guess(text: str, *, effect: Effect = Effect.NAMED, subject: str = "") -> Difference:
    """Return a guess about something that the files leave open. ``text`` is a sentence for the user."""
    return Difference(kind=DifferenceKind.GUESS, effect=effect, text=text, subject=subject)


def make_substitution(text: str, *, effect: Effect = Effect.NAMED, subject: str = "") -> Difference:
    """Return a way in which the copy departs from what the files state. ``text`` is a sentence for the user."""
    return Difference(kind=DifferenceKind.SUBSTITUTION, effect=effect, text=text, subject=subject)


def make_missing_part(kind: DifferenceKind, name: str, location: Location, *, broker_version: str = "") -> Difference:
    """Return something that a running member lacks. Without ``broker_version``, that member is a balancer."""
    return Difference(
        kind=kind,
        effect=Effect.INCOMPLETE,
        text=location.why,
        subject=name,
        location=location,
        broker_version=broker_version,
    )


def list_texts(differences: Iterable[Difference], kind: DifferenceKind) -> tuple[str, ...]:
    return tuple(difference.text for difference in differences if difference.kind is kind)


def list_locations(differences: Iterable[Difference]) -> list[Location]:
    """Return each of their locations once."""
    return list(dict.fromkeys(difference.location for difference in differences if difference.location))


def group_differences(differences: Iterable[Difference]) -> list[list[Difference]]:
    """Return together those that differ only in their host and their line."""
    groups: dict[object, list[Difference]] = {}
    for difference in differences:
        key = (
            difference.kind,
            difference.subject,
            difference.command,
            difference.is_essential,
            difference.confirmed_by,
        )
        groups.setdefault(key, []).append(difference)
    return list(groups.values())


_WORDING_ON_BALANCERS = {DifferenceKind.CHECK: "what the check {} needs", DifferenceKind.VARIABLE: "the variable {}"}


def format_parts(parts: Iterable[Difference]) -> str:
    """Name each missing part once, with its line and versions: ``my_plugin (enabled_plugins:1; RabbitMQ 4.2.5)``."""
    versions_by_part: dict[tuple[str, str], list[str]] = {}
    positions_on_balancers: dict[str, list[str]] = {}
    for part in parts:
        if part.broker_version:
            versions_by_part.setdefault((part.subject, part.position), []).append(part.broker_version)
        else:
            name = _WORDING_ON_BALANCERS.get(part.kind, "{}").format(part.subject)
            positions_on_balancers.setdefault(name, []).append(part.position)

    texts = []
    for (name, position), versions in versions_by_part.items():
        texts.append(f"{name} ({position}; RabbitMQ {', '.join(dict.fromkeys(versions))})")
    for name, positions in positions_on_balancers.items():
        texts.append(f"{name} ({', '.join(dict.fromkeys(positions))})")
    return ", ".join(texts)
