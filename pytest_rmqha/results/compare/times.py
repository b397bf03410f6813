"""Compares the times that two runs measured against a limit, and the outage phases behind them.

Two runs cannot show how much a machine varies. A change must therefore be large in itself, large relative to its limit,
and near enough to that limit to matter. Lower bounds are ignored: how long an idle client lived depends on the length
of the run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.results.known.observations import identify_test
from pytest_rmqha.results.model import STALL_CHECKS, FaultOutage, Manifest, ScenarioRecord
from pytest_rmqha.scenarios.catalogue import PROMISE

NOISE_SECONDS = 1.0
"""A time must move by more than this, because brokers and balancers are polled once a second."""
NOISE_SHARE = 0.2
"""It must also move by more than this fraction of its limit."""
NEAR_LIMIT = 0.5
"""One of the runs must have used at least this fraction of the limit."""

RULE = (
    f"a time counts as changed when it moved by more than {NOISE_SECONDS:g} s "
    f"and by more than {NOISE_SHARE:.0%} of its limit, "
    f"and one of the runs used at least {NEAR_LIMIT:.0%} of that limit"
)


Outages = Mapping[str, Sequence[FaultOutage]]


@dataclass(frozen=True)
class PhaseChange:
    """One phase of an outage, in seconds. ``fault`` is the later run's title, as each run can pick another broker."""

    fault: str
    label: str
    before: float
    now: float


@dataclass(frozen=True)
class Time:
    """The values and limits of the check ``name`` in both runs. ``ids`` are the scenarios that share these values."""

    ids: tuple[str, ...]
    name: str
    before: float
    now: float
    limit_before: float
    limit_now: float
    experiment: str = ""
    needed_repair_before: bool = False
    needed_repair_now: bool = False
    is_lower_limit_before: bool = False
    is_lower_limit_now: bool = False

    @property
    def is_change(self) -> bool:
        if self.needed_repair_before or self.needed_repair_now:  # such a time says only how long the run waited
            return self.needed_repair_before != self.needed_repair_now
        if self.is_lower_limit_before or self.is_lower_limit_now:
            return self.is_lower_limit_before != self.is_lower_limit_now
        limit = min(self.limit_before, self.limit_now)
        has_moved = abs(self.now - self.before) > max(NOISE_SECONDS, NOISE_SHARE * limit)
        is_near_limit = max(self.before, self.now) >= NEAR_LIMIT * limit
        return has_moved and is_near_limit


@dataclass(frozen=True)
class _TimedCheck:
    """A time that one run measured, and its upper limit."""

    name: str
    seconds: float
    limit: float
    needed_repair: bool
    is_lower_limit: bool


def pair_times(earlier: Manifest, later: Manifest) -> list[Time]:
    """Return the times that both runs measured, each once: several tests can check the same experiment."""
    earlier_records = {identify_test(record): record for record in earlier.scenarios if record.kind == PROMISE}
    ids_by_time: dict[Time, list[str]] = {}
    for record in later.scenarios:
        if record.kind == PROMISE and identify_test(record) in earlier_records:
            for time in _pair_checks(earlier_records[identify_test(record)], record):
                ids_by_time.setdefault(time, []).extend(record.ids)
    return [replace(time, ids=tuple(dict.fromkeys(ids))) for time, ids in ids_by_time.items()]


def _pair_checks(earlier: ScenarioRecord, later: ScenarioRecord) -> Iterator[Time]:
    """Yield the times that one test measured in both runs, without their ids."""
    earlier_checks = _index_timed_checks(earlier)
    for key, now in _index_timed_checks(later).items():
        if before := earlier_checks.get(key):
            yield Time(
                ids=(),
                name=now.name,
                before=before.seconds,
                now=now.seconds,
                limit_before=before.limit,
                limit_now=now.limit,
                experiment=later.measured.experiment,
                needed_repair_before=before.needed_repair,
                needed_repair_now=now.needed_repair,
                is_lower_limit_before=before.is_lower_limit,
                is_lower_limit_now=now.is_lower_limit,
            )


def _index_timed_checks(record: ScenarioRecord) -> dict[tuple[str, int], _TimedCheck]:
    """Return the checks of a time against an upper limit, by name and occurrence."""
    checks = {}
    occurrences: Counter[str] = Counter()
    for check in record.checks:
        if check.unit == "s" and check.value is not None and check.limit and not check.is_minimum:
            checks[check.name, occurrences[check.name]] = _TimedCheck(
                name=check.name,
                seconds=check.value,
                limit=check.limit,
                needed_repair=check.needed_repair,
                is_lower_limit=check.is_lower_limit,
            )
            occurrences[check.name] += 1
    return checks


def find_changed_phases(time: Time, earlier: Outages, later: Outages) -> tuple[PhaseChange, ...]:
    """Return the phases of a client stall that changed by more than a second."""
    if time.name not in STALL_CHECKS:
        return ()

    changes = []
    # The lists differ in length if a run ended early.
    pairs = zip(earlier.get(time.experiment, ()), later.get(time.experiment, ()), strict=False)
    for earlier_outage, later_outage in pairs:
        labels = dict.fromkeys(phase.label for phase in later_outage.phases + earlier_outage.phases)
        for label in labels:
            before = _sum_seconds(earlier_outage, label)
            now = _sum_seconds(later_outage, label)
            if abs(now - before) > NOISE_SECONDS:
                changes.append(PhaseChange(fault=later_outage.fault, label=label, before=before, now=now))
    return tuple(changes)


def _sum_seconds(outage: FaultOutage, label: str) -> float:
    return sum(phase.seconds for phase in outage.phases if phase.label == label)
