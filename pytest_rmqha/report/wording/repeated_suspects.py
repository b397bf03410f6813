"""Lets a report explain each suspect line once, under the first failure that has it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from pytest_rmqha.base.text.location import Location
from pytest_rmqha.report.locales.translator import Words
from pytest_rmqha.results.model import Check, Error, RunProblem


class Repetition(NamedTuple):
    """The positions (``FILE:LINE``) of suspect lines that are explained under the scenarios ``ids``."""

    ids: tuple[str, ...]
    positions: tuple[str, ...]

    def describe(self, words: Words) -> str:
        return words("same_suspects", ids=" ".join(self.ids), positions=", ".join(self.positions))


class DividedSuspects(NamedTuple):
    """The suspect lines of one failure: those that an earlier failure has too, and the others."""

    repetitions: list[Repetition]
    new: list[Location]


class ExplainedSuspects:
    """Remembers the suspect lines that one report has explained so far."""

    def __init__(self) -> None:
        self._ids_by_location: dict[Location, tuple[str, ...]] = {}

    def add(self, ids: Sequence[str], locations: Sequence[Location]) -> DividedSuspects:
        """Record the suspect lines of the next failure, and return them divided into repeated and new ones."""
        positions_by_ids: dict[tuple[str, ...], list[str]] = {}
        new_locations = []
        for location in dict.fromkeys(locations):
            if location in self._ids_by_location:
                earlier_ids = self._ids_by_location[location]
                positions_by_ids.setdefault(earlier_ids, []).append(location.position)
            else:
                self._ids_by_location[location] = tuple(dict.fromkeys(ids))
                new_locations.append(location)

        repetitions = []
        for earlier_ids, positions in positions_by_ids.items():
            repetitions.append(Repetition(earlier_ids, tuple(dict.fromkeys(positions))))
        return DividedSuspects(repetitions, new_locations)


def list_suspects(problems: Iterable[RunProblem | Check | Error]) -> tuple[Location, ...]:
    """Return the suspect lines of the problems, each once."""
    locations: list[Location] = []
    for problem in problems:
        locations.extend(problem.locations)
    return tuple(dict.fromkeys(locations))
