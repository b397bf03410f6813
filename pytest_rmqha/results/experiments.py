"""Groups test results by experiment. The tests of one experiment share its faults, its outage and its messages."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.findings.severity import Severity
from pytest_rmqha.model.releases.scenarios import describe_test, split_parameters
from pytest_rmqha.model.waits import Precision, WaitLength, find_longest, is_materially_longer
from pytest_rmqha.results.model import (
    FAILED,
    STALL_CHECKS,
    SUCCESSFUL,
    UNDECIDED,
    Check,
    Deselected,
    Measured,
    RunProblem,
    ScenarioRecord,
    worst,
)
from pytest_rmqha.scenarios import catalogue
from pytest_rmqha.scenarios.catalogue import place

NOT_STARTED = "stack not started"


@dataclass(frozen=True)
class Experiment:
    """The tests of one experiment.

    ``situation`` describes the fault in a few words. It is empty for a user-defined scenario.
    """

    records: tuple[ScenarioRecord, ...]
    situation: str
    is_faultless: bool = False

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
        """The longest outage in seconds, without the time that the run has added, or None if none was measured."""
        outages = []
        for record in self.records:
            outages += _list_outages(record)
        return max(outages, default=None)

    @property
    def held(self) -> float:
        """The seconds for which the run kept the clients waiting on purpose."""
        return max(record.measured.held for record in self.records)

    @property
    def ordinary_outage(self) -> WaitLength | None:
        """The longest outage of the clients without timers, or None if none ran."""
        return self._find_longest(record.measured.ordinary_outage for record in self.records)

    @property
    def longer_ordinary_outage(self) -> WaitLength | None:
        """That outage, if it is materially longer than the one of the tuned clients."""
        ordinary = self.ordinary_outage
        if ordinary is None or self.outage is None or self.needed_repair:
            return None
        return ordinary if is_materially_longer(ordinary.seconds, self.outage) else None

    @property
    def longest_delay(self) -> WaitLength | None:
        """The longest time from publishing a message to its delivery, or None if none was timed."""
        return self._find_longest(record.measured.longest_delay for record in self.records)

    def _find_longest(self, waits: Iterable[WaitLength | None]) -> WaitLength | None:
        """Return the longest wait. A bound includes the outage, so it does not hold if that was cut short."""
        known = [wait for wait in waits if wait]
        if self.is_lower_limit:
            known = [wait for wait in known if wait.precision != Precision.AT_MOST]
        return find_longest(known) if known else None

    @property
    def needed_repair(self) -> bool:
        """Whether clients did not recover until a fault was repaired, so that ``outage`` is no recovery time."""
        for record in self.records:
            if record.measured.needed_repair or any(check.needed_repair for check in record.checks):
                return True
        return False

    @property
    def is_lower_limit(self) -> bool:
        """Whether a fault was repaired before the stack's timers had run out, so that ``outage`` is too short."""
        return any(record.measured.is_lower_limit for record in self.records)

    @property
    def lost(self) -> int | None:
        """The confirmed messages that were lost, or None if they were not counted."""
        return _sum_known(_count_lost(records) for records in self._group_workloads())

    @property
    def why_intended(self) -> str:
        """The reasons that were declared for all of its loss, or "" if a check has failed for a loss."""
        for record in self.records:
            if any(_is_failure_for_loss(check) for check in record.checks):
                return ""
        reasons = [record.measured.why_intended for record in self.records if record.measured.lost]
        return "; ".join(dict.fromkeys(reasons)) if all(reasons) else ""

    @property
    def at_risk(self) -> int | None:
        """The messages that its faults could have destroyed, or None if they were not counted."""
        return _sum_known(_count_at_risk(records) for records in self._group_workloads())

    @property
    def undecided(self) -> int:
        """The confirmed messages that could not be verified."""
        total = 0
        for records in self._group_workloads():
            total += max(record.measured.undecided for record in records)
        return total

    @property
    def why_undecided(self) -> str:
        most_undecided = max(self.records, key=lambda record: record.measured.undecided)
        return most_undecided.measured.why_undecided

    @property
    def dominating(self) -> str:
        """The description of the longest phase of the longest outage."""
        longest = max(self.records, key=lambda record: record.measured.outage or 0.0)
        return longest.measured.dominating

    def _group_workloads(self) -> Iterable[list[ScenarioRecord]]:
        """Group the tests that report the same messages. Each parameter of a test without an experiment has its own."""
        groups: dict[str, list[ScenarioRecord]] = {}
        for record in self.records:
            groups.setdefault(record.measured.experiment or record.nodeid, []).append(record)
        return groups.values()


@dataclass(frozen=True)
class Impact:
    """The experiments and the loss of a run, without what demonstrations cause on purpose."""

    experiments: tuple[Experiment, ...]

    @classmethod
    def of(cls, records: Sequence[ScenarioRecord]) -> Impact:
        """Return the impact on the promises among these tests."""
        experiments = []
        for experiment in group_experiments(records):
            promises = [record for record in experiment.records if not is_demonstration(record)]
            if experiment.has_demonstration:
                # The shared measurements include the demonstration's workload, so only the checks count.
                promises = [replace(record, measured=_omit_own_workload(record.measured)) for record in promises]
            if promises:
                experiments.append(replace(experiment, records=tuple(promises)))
        return cls(tuple(experiments))

    @property
    def lost(self) -> int | None:
        return _sum_known(experiment.lost for experiment in self.experiments)

    @property
    def at_risk(self) -> int | None:
        return _sum_known(experiment.at_risk for experiment in self.experiments)

    @property
    def unverified(self) -> int:
        return sum(experiment.undecided for experiment in self.experiments)


def _omit_own_workload(measured: Measured) -> Measured:
    return Measured(
        play=measured.experiment,
        ordinary_outage=measured.ordinary_outage,
        at_risk=measured.at_risk,
        is_lower_limit=measured.is_lower_limit,
        held=measured.held,
    )


def _is_failure_for_loss(check: Check) -> bool:
    is_about_loss = check.counts_lost or check.is_about_recovery_point or check.severity is Severity.LOSS
    return is_about_loss and check.outcome == FAILED


def _sum_known(counts: Iterable[int | None]) -> int | None:
    known = [count for count in counts if count is not None]
    return sum(known) if known else None


def _list_outages(record: ScenarioRecord) -> list[float]:
    outages = [] if record.measured.outage is None else [record.measured.outage]
    for check in record.checks:
        if check.name in STALL_CHECKS and check.value is not None:
            outages.append(max(check.value - record.measured.held, 0.0))
    return outages


def _count_at_risk(records: Sequence[ScenarioRecord]) -> int | None:
    counts = [record.measured.at_risk for record in records if record.measured.at_risk is not None]
    return max(counts, default=None)


def _count_lost(records: Sequence[ScenarioRecord]) -> int | None:
    """Return the loss of one workload, as it or the checks counted it, or None if nothing did."""
    measured_loss = max(record.measured.lost for record in records)
    if measured_loss:
        return measured_loss

    lost_by_check = _merge_lost_by_check(records)
    if lost_by_check:
        return sum(lost_by_check.values())

    # The workload's zero means something only in a test that reached a verdict.
    if any(_is_decided(record) and record.measured.outage is not None for record in records):
        return 0
    return None


def _merge_lost_by_check(records: Sequence[ScenarioRecord]) -> dict[str, int]:
    """Return each check's highest count. Tests that make the same check count the same messages again."""
    lost_by_check: dict[str, int] = {}
    for record in records:
        for name, lost in _count_lost_by_check(record).items():
            lost_by_check[name] = max(lost, lost_by_check.get(name, 0))
    return lost_by_check


def _count_lost_by_check(record: ScenarioRecord) -> Counter[str]:
    lost: Counter[str] = Counter()
    for check in set(record.checks):
        if check.counts_lost and check.total and check.value is not None:
            lost[check.name] += int(check.value)
    return lost


def _is_decided(record: ScenarioRecord) -> bool:
    return record.outcome in (FAILED, *SUCCESSFUL) and all(check.outcome != UNDECIDED for check in record.checks)


def is_demonstration(record: ScenarioRecord) -> bool:
    return record.kind == catalogue.DEMONSTRATION


def list_ids(records: Iterable[ScenarioRecord | Deselected | RunProblem]) -> list[str]:
    """Return the scenario ids of these tests, each once, in catalogue order."""
    ids: set[str] = set()
    for record in records:
        ids.update(record.ids)
    return sorted(ids, key=place)


def group_experiments(records: Sequence[ScenarioRecord]) -> list[Experiment]:
    """Return the experiments in catalogue order."""
    groups: dict[str, list[ScenarioRecord]] = {}
    for record in records:
        groups.setdefault(_name_experiment(record), []).append(record)

    experiments_per_id: Counter[str] = Counter()
    for group in groups.values():
        experiments_per_id.update(list_ids(group))

    experiments = [_build_experiment(tuple(group), experiments_per_id) for group in groups.values()]
    return sorted(experiments, key=lambda experiment: place(list_ids(experiment.records)[0]))


def _name_experiment(record: ScenarioRecord) -> str:
    """Return the experiment of a test. A test without one is grouped with its other parameters."""
    if record.measured.experiment:
        return record.measured.experiment
    if _failed_at_startup(record):
        return NOT_STARTED
    return split_parameters(record.nodeid)[0]


def _build_experiment(group: tuple[ScenarioRecord, ...], experiments_per_id: Counter[str]) -> Experiment:
    """Describe the tests by their most specific id. One that several experiments share, such as N15, says least."""
    if _failed_at_startup(group[0]):
        return Experiment(group, NOT_STARTED)
    ids = list_ids(group)
    shipped = [scenario for scenario in catalogue.SHIPPED if scenario.id in ids]
    if not shipped:
        return Experiment(group, "")
    most_specific = min(shipped, key=lambda scenario: (experiments_per_id[scenario.id], place(scenario.id)))
    return Experiment(group, most_specific.situation, is_faultless=catalogue.Trait.NO_FAULT in most_specific.traits)


def _failed_at_startup(record: ScenarioRecord) -> bool:
    return not record.measured.experiment and record.exception is not None and record.exception.stack_not_up
