"""Compares the times that two runs measured against a limit, and the outage phases behind them.

Two runs cannot show how much a machine varies. A change must therefore be large in itself, large relative to its limit, and near
enough to that limit to matter. Lower bounds are ignored: how long an idle client lived depends on the length of the run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.model import STALL_CHECKS, Check, FaultOutage, Manifest, ScenarioRecord

MOVED = 1.0
"""Seconds. Brokers and balancers are polled once a second."""
SHARE, NEAR = 0.2, 0.5
"""Fractions of the limit."""

RULE = (
    f"a time counts as changed when it moved by more than {MOVED:g} s and by more than {SHARE:.0%} of its limit, "
    f"and one of the runs used at least {NEAR:.0%} of that limit"
)


def is_change(before: float, now: float, limit: float) -> bool:
    """``limit`` is the smaller one if the runs had different limits."""
    return abs(now - before) > max(MOVED, SHARE * limit) and max(before, now) >= NEAR * limit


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
    limits: tuple[float, float]
    play: str = ""

    @property
    def is_change(self) -> bool:
        return is_change(self.before, self.now, min(self.limits))


def times(first: Manifest, other: Manifest) -> list[Time]:
    """Return the times that both runs measured, each once: several tests can check the same experiment."""
    before = {record.nodeid: record for record in first.scenarios if record.kind == PROMISE}
    found: dict[Time, list[str]] = {}
    for record in other.scenarios:
        if record.kind == PROMISE and record.nodeid in before:
            for one in _pairs(before[record.nodeid], record):
                found.setdefault(one, []).extend(record.ids)
    return [
        Time(tuple(dict.fromkeys(ids)), one.name, one.before, one.now, one.limits, one.play)
        for one, ids in found.items()
    ]


def _pairs(first: ScenarioRecord, other: ScenarioRecord) -> Iterator[Time]:
    before = _measured(first)
    for key, check in _measured(other).items():
        if key in before:
            was = before[key]
            values, limits = (was.value or 0.0, check.value or 0.0), (was.limit or 0.0, check.limit or 0.0)
            yield Time((), check.name, *values, limits, other.measured.play)


def _measured(record: ScenarioRecord) -> dict[tuple[str, int], Check]:
    """Return the checks of a time against an upper limit, by name and occurrence."""
    found: dict[tuple[str, int], Check] = {}
    for check in record.checks:
        if check.unit == "s" and check.value is not None and check.limit and not check.is_minimum:
            found[check.name, sum(name == check.name for name, _ in found)] = check
    return found


def phases(time: Time, first: Outages, other: Outages) -> list[PhaseChange]:
    """Return the phases of a client stall that changed by more than a second."""
    if time.name not in STALL_CHECKS:
        return []
    pairs = zip(first.get(time.play, ()), other.get(time.play, ()), strict=False)  # a run can have ended early
    changes = [
        PhaseChange(now.fault, label, _seconds(was, label), _seconds(now, label))
        for was, now in pairs
        for label in dict.fromkeys(phase.label for phase in (*now.phases, *was.phases))
    ]
    return [one for one in changes if abs(one.now - one.before) > MOVED]


def _seconds(outage: FaultOutage, label: str) -> float:
    return sum(phase.seconds for phase in outage.phases if phase.label == label)
