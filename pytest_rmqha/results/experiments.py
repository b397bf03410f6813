"""Groups test results by experiment. The tests of one experiment share its faults, its outage and its messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha import catalogue
from pytest_rmqha.catalogue import place
from pytest_rmqha.expectations.scenarios import describe_test
from pytest_rmqha.results.model import FAILED, STALL_CHECKS, SUCCESSFUL, UNDECIDED, Measured, ScenarioRecord, worst

STARTED = "stack not started"


@dataclass(frozen=True)
class Experiment:
    """``situation`` describes the fault in a few words. It is empty for a user-defined scenario."""

    records: tuple[ScenarioRecord, ...]
    situation: str

    @property
    def title(self) -> str:
        return self.situation or describe_test(self.records[0].nodeid)

    @property
    def has_demonstration(self) -> bool:
        """Whether a loss or an outage in this experiment is intended."""
        return any(is_demonstration(record) for record in self.records)

    @property
    def outcome(self) -> str:
        return worst(record.outcome for record in self.records)

    @property
    def outage(self) -> float | None:
        return max((seconds for record in self.records for seconds in _list_outages(record)), default=None)

    @property
    def lost(self) -> int | None:
        """The confirmed messages that were lost, or None if they were not counted."""
        counts = [count for count in map(_count_lost, self._group_workloads()) if count is not None]
        return sum(counts) if counts else None

    @property
    def undecided(self) -> int:
        return sum(max(record.measured.undecided for record in group) for group in self._group_workloads())

    @property
    def why_undecided(self) -> str:
        return max(self.records, key=lambda record: record.measured.undecided).measured.why_undecided

    @property
    def dominating(self) -> str:
        return max(self.records, key=lambda record: record.measured.outage or 0.0).measured.dominating

    def _group_workloads(self) -> Iterable[list[ScenarioRecord]]:
        """Group the tests that report the same messages. Each parameter of a test without an experiment has its own."""
        groups: dict[str, list[ScenarioRecord]] = {}
        for record in self.records:
            groups.setdefault(record.measured.play or record.nodeid, []).append(record)
        return groups.values()


@dataclass(frozen=True)
class Impact:
    """The loss and the longest outage of a run, without those that demonstrations cause on purpose."""

    experiments: tuple[Experiment, ...]

    @classmethod
    def of(cls, records: Sequence[ScenarioRecord]) -> Impact:
        """The measurements of an experiment with a demonstration include its workload, so only promises' checks count."""
        found = []
        for one in group_experiments(records):
            promises = [record for record in one.records if not is_demonstration(record)]
            if one.has_demonstration:
                promises = [replace(record, measured=Measured(play=record.measured.play)) for record in promises]
            found += [replace(one, records=tuple(promises))] if promises else []
        return cls(tuple(found))

    @property
    def lost(self) -> int | None:
        counts = [one.lost for one in self.experiments if one.lost is not None]
        return sum(counts) if counts else None

    @property
    def unverified(self) -> int:
        return sum(one.undecided for one in self.experiments)

    @property
    def longest(self) -> Experiment | None:
        measured = (one for one in self.experiments if one.outage is not None)
        return max(measured, key=lambda one: one.outage or 0.0, default=None)


def _list_outages(record: ScenarioRecord) -> list[float]:
    stalls = (check.value for check in record.checks if check.name in STALL_CHECKS)
    return [seconds for seconds in (record.measured.outage, *stalls) if seconds is not None]


def _count_lost(records: Sequence[ScenarioRecord]) -> int | None:
    """Return the loss that the workload or the checks counted. A workload's zero needs a test that reached a verdict."""
    if lost := max(record.measured.lost for record in records):
        return lost
    checked: Counter[str] = Counter()
    is_counted = False
    for record in records:
        checks = [
            check for check in set(record.checks) if check.counts_lost and check.total and check.value is not None
        ]
        # The tests repeat a count, but different checks of one test count different messages.
        checked |= sum((Counter({check.name: int(check.value or 0)}) for check in checks), Counter[str]())
        is_decided = record.outcome in (FAILED, *SUCCESSFUL) and all(c.outcome != UNDECIDED for c in record.checks)
        is_counted |= bool(checks) or (is_decided and record.measured.outage is not None)
    return checked.total() if is_counted else None


def is_demonstration(record: ScenarioRecord) -> bool:
    return record.kind == catalogue.DEMONSTRATION


def list_ids(records: Iterable[ScenarioRecord]) -> list[str]:
    return sorted({name for record in records for name in record.ids}, key=place)


def group_experiments(records: Sequence[ScenarioRecord]) -> list[Experiment]:
    """Return the experiments in catalogue order. A test without an experiment forms one with its other parameters."""
    groups: dict[str, list[ScenarioRecord]] = {}
    for record in records:
        fallback = STARTED if _failed_at_startup(record) else record.nodeid.partition("[")[0]
        groups.setdefault(record.measured.play or fallback, []).append(record)
    uses = Counter(name for group in groups.values() for name in list_ids(group))
    found = [Experiment(tuple(group), _find_situation(group, uses)) for group in groups.values()]
    return sorted(found, key=lambda one: place(list_ids(one.records)[0]))


def _find_situation(group: Sequence[ScenarioRecord], uses: Counter[str]) -> str:
    """Return the situation of the most specific id. One that several experiments share, such as N15, says least."""
    if _failed_at_startup(group[0]):
        return STARTED
    known = [scenario for scenario in catalogue.SHIPPED if scenario.id in list_ids(group)]
    return min(known, key=lambda one: (uses[one.id], place(one.id))).situation if known else ""


def _failed_at_startup(record: ScenarioRecord) -> bool:
    return not record.measured.play and record.exception is not None and record.exception.stack_not_up
