"""Records by what was done to the stack: tests that looked at one play saw the same outage and the same messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.errors import StackNotUp
from pytest_rmqha.expectations.scenarios import sentence
from pytest_rmqha.runs.records import NOT_UP, PASSED, ScenarioRecord, worst

STARTED = "stack not started"


@dataclass(frozen=True)
class Played:
    """``situation``: the fault in a few words; empty for somebody's own scenario, whose test then names it."""

    records: tuple[ScenarioRecord, ...]
    situation: str

    @property
    def title(self) -> str:
        return self.situation or sentence(self.records[0].nodeid)

    @property
    def when(self) -> str:
        """To end a sentence with."""
        return f"with {self.situation}" if self.situation else f"in {self.records[0].nodeid}"

    @property
    def shows(self) -> bool:
        """Whether a demonstration is among them: what was lost or stood still then was meant to."""
        return any(is_demonstration(record) for record in self.records)

    @property
    def outage(self) -> float | None:
        return max((r.measured.outage for r in self.records if r.measured.outage is not None), default=None)

    @property
    def lost(self) -> int:
        return max(record.measured.lost for record in self.records)

    @property
    def undecided(self) -> int:
        return max(record.measured.undecided for record in self.records)

    @property
    def why_undecided(self) -> str:
        return max(self.records, key=lambda record: record.measured.undecided).measured.why_undecided

    @property
    def dominating(self) -> str:
        return max(self.records, key=lambda record: record.measured.outage or 0.0).measured.dominating

    @property
    def is_green(self) -> bool:
        return worst(record.outcome for record in self.records) == PASSED


def is_demonstration(record: ScenarioRecord) -> bool:
    return record.kind == catalogue.DEMONSTRATION


def place(name: str) -> tuple[int, tuple[str, int]]:
    """Sorts ids as the catalogue has them, somebody's own last."""
    return chapter(name), catalogue.order(name)


def chapter(name: str) -> int:
    scenario = catalogue.CATALOGUE.get(name)
    return scenario.chapter if scenario else max(catalogue.CHAPTERS) + 1


def ids_of(records: Iterable[ScenarioRecord]) -> list[str]:
    return sorted({name for record in records for name in record.ids}, key=place)


def played(records: Sequence[ScenarioRecord]) -> list[Played]:
    """In the order of the catalogue. The parameters of one test that has no play are together, too."""
    groups: dict[str, list[ScenarioRecord]] = {}
    for record in records:
        of_itself = STARTED if _never_stood(record) else record.nodeid.partition("[")[0]
        groups.setdefault(record.measured.play or of_itself, []).append(record)
    asked = Counter(name for group in groups.values() for name in ids_of(group))
    found = [Played(tuple(group), _situation(group, asked)) for group in groups.values()]
    return sorted(found, key=lambda one: place(ids_of(one.records)[0]))


def _situation(group: Sequence[ScenarioRecord], asked: Counter[str]) -> str:
    """Of the id that is this play's own: one that several plays answer (N15) says least of each."""
    if _never_stood(group[0]):
        return STARTED
    known = [scenario for scenario in catalogue.SHIPPED if scenario.id in ids_of(group)]
    return min(known, key=lambda one: (asked[one.id], place(one.id))).situation if known else ""


def _never_stood(record: ScenarioRecord) -> bool:
    """Every test says the same then, and nothing of its own."""
    return not record.measured.play and (NOT_UP in record.error or record.error.startswith(f"{StackNotUp.__name__}: "))
