"""The lines of a test's checkers as values: what was asked, what was measured, what was allowed, which lines are suspect.

The manifest has them as ``session/recorder`` writes them: ``HELD name(15 s): a sentence (measured 0.4, budget 15)``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

AT_LEAST = frozenset({"idle_client_survives", "loss_is_seen"})
"""Checkers whose budget is a lower bound."""
UNIVERSAL = frozenset({"nothing_confirmed_is_lost", "nothing_comes_from_nowhere", "repeats_say_so", "order_is_kept"})
"""Asked of every load: they tell nothing of one promise in particular."""

STALLS = frozenset({"publishing_stalls_for_at_most", "delivery_stalls_for_at_most"})
"""The client notes no stretch below 0.25 s, so there 0 is no measurement."""

_LINE = re.compile(r"(HELD|UNDECIDED|BROKEN|ACCEPTED) (.*?): (.*)", re.DOTALL)
_NUMBERS = re.compile(r" \(measured ([^ ,()]+), budget ([^ ,()]+)\)$")
_LOST = re.compile(r"(\d+) of (\d+) confirmed messages were lost")
_PLACE = re.compile(r", (?=[^\s,]+:(?:\d+:? | nothing says ))")
SEE = "; see "


@dataclass(frozen=True)
class Check:
    """``name`` without its budget; ``reason`` without the suspect lines, which are ``places``: ``file:line: text``.

    ``of``: how many messages a count of lost ones was taken from.
    """

    outcome: str
    name: str
    reason: str
    measured: float | None = None
    budget: float | None = None
    unit: str = ""
    of: int | None = None
    places: tuple[str, ...] = ()

    @property
    def is_red(self) -> bool:
        return self.outcome != "HELD"


def check_of(line: str) -> Check:
    """A line that is none of a checker's is a reason without a name."""
    match = _LINE.fullmatch(line)
    if match is None:
        return Check("", "", line)
    outcome, name, said = match.groups()
    numbers = _NUMBERS.search(said)
    said = said[: numbers.start()] if numbers else said
    reason, places = split_places(said)
    name = name.partition("(")[0]
    if numbers:
        measured, budget = _number(numbers[1]), _number(numbers[2])
        return Check(outcome, name, reason, measured, budget, _unit(reason, numbers[2]), places=places)
    lost = _LOST.match(reason)
    if lost:
        return Check(outcome, name, reason, float(lost[1]), 0.0, of=int(lost[2]), places=places)
    return Check(outcome, name, reason, places=places)


def split_places(said: str) -> tuple[str, tuple[str, ...]]:
    """(what was seen, the lines of the judged files that can have caused it)."""
    reason, _, places = said.partition(SEE)
    return reason, tuple(_PLACE.split(places)) if places else ()


def _number(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None


def _unit(reason: str, budget: str) -> str:
    found = re.search(rf"budget {re.escape(budget)} ?(s|ms|%)(?!\w)", reason)
    return found[1] if found else ""
