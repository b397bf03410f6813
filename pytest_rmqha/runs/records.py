"""What became of one test, and of one run, as frozen data: the manifest, the summary and the reports are made of it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.checkers.notes import Note

NOT_CHOSEN = "not chosen on the command line (-k, -m or --deselect)"
NOT_REACHED = "the session ended before"
NOT_UP = "this configuration does not come up"
"""The first words of a red that came before anything was done to the stack."""
PASSED, FAILED, UNDECIDED, HARNESS, SKIPPED = "passed", "failed", "undecided", "harness", "skipped"
ACCEPTED = "accepted"
"""Every promise was looked at, and those that were not kept are accepted deviations."""
WORST_FIRST = (FAILED, UNDECIDED, HARNESS, SKIPPED, ACCEPTED, PASSED)
GREEN = frozenset({PASSED, ACCEPTED})


_OTHER_PROFILE = "profile {} has it not, {} has"


@dataclass(frozen=True)
class Measured:
    """What fixtures saw of one test. ``outage``: longest seconds that a client was not served; counts are messages.

    ``undecided``: confirmed messages of which nobody knows whether they are lost, for the reason ``why_undecided``.
    ``dominating``: what took the longest of that outage, as a sentence. ``play``: tests of one play saw the same messages.
    """

    outage: float | None = None
    lost: int = 0
    duplicated: int = 0
    unknown: int = 0
    dominating: str = ""
    play: str = ""
    undecided: int = 0
    why_undecided: str = ""


@dataclass(frozen=True)
class ScenarioRecord:
    """One test's outcome. ``verdicts`` are the lines of its checkers, ``error`` the first line of what ended it.

    ``accepted``: a sentence for each broken promise that somebody answers for. ``costs``: what settings cost, promise kept or
    not.
    """

    ids: tuple[str, ...]
    nodeid: str
    kind: str
    outcome: str
    seconds: float
    measured: Measured = Measured()
    verdicts: tuple[str, ...] = ()
    error: str = ""
    accepted: tuple[str, ...] = ()
    costs: tuple[str, ...] = ()
    notes: tuple[Note, ...] = ()


@dataclass(frozen=True)
class LeftOut:
    """A test that was collected and not run, and why. ``kind`` is empty in runs that did not note it."""

    nodeid: str
    ids: tuple[str, ...]
    reason: str
    kind: str = PROMISE


@dataclass
class Run:
    """One session: its name, its folder of results (made when something is written) and facts that fixtures add."""

    name: str
    folder: Path
    started: float
    rerun: str
    facts: dict[str, object] = field(default_factory=dict)


def worst(outcomes: Iterable[str]) -> str:
    return min(outcomes, key=WORST_FIRST.index, default=PASSED)


def left_to_profile(other: str, here: str) -> str:
    """The reason of what the profile ``here`` leaves to a larger one."""
    return _OTHER_PROFILE.format(here, other)


def other_profile(reason: str) -> str:
    """The profile that has it; empty for another reason."""
    found = re.fullmatch(_OTHER_PROFILE.format(r"\w+", r"(\w+)"), reason)
    return found[1] if found else ""
