"""Groups test results by experiment. The tests of one experiment share its faults, its outage and its messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha import catalogue
from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.results.model import FaultOutage, ScenarioRecord, worst

STARTED = "stack not started"


@dataclass(frozen=True)
class Experiment:
    """``situation`` describes the fault in a few words. It is empty for a user-defined scenario."""

    records: tuple[ScenarioRecord, ...]
    situation: str
    faults: tuple[FaultOutage, ...] = ()

    @property
    def title(self) -> str:
        return self.situation or describe_test(self.records[0].nodeid)

    @property
    def when(self) -> str:
        """A phrase that can end a sentence."""
        return f"with {self.situation}" if self.situation else f"in {self.records[0].nodeid}"

    @property
    def has_demonstration(self) -> bool:
        """Whether a loss or an outage in this experiment is intended."""
        return any(is_demonstration(record) for record in self.records)

    @property
    def outcome(self) -> str:
        return worst(record.outcome for record in self.records)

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


def is_demonstration(record: ScenarioRecord) -> bool:
    return record.kind == catalogue.DEMONSTRATION


def place(name: str) -> tuple[int, tuple[str, int]]:
    """Return the sort key of a scenario id: catalogue order, with user-defined scenarios last."""
    return chapter(name), catalogue.order(name)


def chapter(name: str) -> int:
    scenario = catalogue.CATALOGUE.get(name)
    return scenario.chapter if scenario else max(catalogue.CHAPTERS) + 1


def list_ids(records: Iterable[ScenarioRecord]) -> list[str]:
    return sorted({name for record in records for name in record.ids}, key=place)


def group_experiments(
    records: Sequence[ScenarioRecord], outages: Mapping[str, Sequence[FaultOutage]] | None = None
) -> list[Experiment]:
    """Return the experiments in catalogue order. A test without an experiment forms one with its other parameters."""
    groups: dict[str, list[ScenarioRecord]] = {}
    for record in records:
        fallback = STARTED if _failed_at_startup(record) else record.nodeid.partition("[")[0]
        groups.setdefault(record.measured.play or fallback, []).append(record)
    uses = Counter(name for group in groups.values() for name in list_ids(group))
    found = [
        Experiment(tuple(group), _find_situation(group, uses), tuple((outages or {}).get(name, ())))
        for name, group in groups.items()
    ]
    return sorted(found, key=lambda one: place(list_ids(one.records)[0]))


def _find_situation(group: Sequence[ScenarioRecord], uses: Counter[str]) -> str:
    """Return the situation of the most specific id. One that several experiments share, such as N15, says least."""
    if _failed_at_startup(group[0]):
        return STARTED
    known = [scenario for scenario in catalogue.SHIPPED if scenario.id in list_ids(group)]
    return min(known, key=lambda one: (uses[one.id], place(one.id))).situation if known else ""


def _failed_at_startup(record: ScenarioRecord) -> bool:
    return not record.measured.play and record.exception is not None and record.exception.stack_not_up
