"""Compares the times that two runs measured against a limit, and the outage phases behind them.

Two runs cannot show how much a machine varies. A change must therefore be large in itself, large relative to its limit, and near
enough to that limit to matter. Lower bounds are ignored: how long an idle client lived depends on the length of the run.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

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
        limit = min(self.limits)
        return abs(self.now - self.before) > max(MOVED, SHARE * limit) and max(self.before, self.now) >= NEAR * limit


def times(first: Manifest, other: Manifest) -> list[Time]:
    """Return the times that both runs measured, each once: several tests can check the same experiment."""
    before = {record.nodeid: record for record in first.scenarios if record.kind == PROMISE}
    found: dict[Time, list[str]] = {}
    for record in other.scenarios:
        if record.kind == PROMISE and record.nodeid in before:
            earlier = _measured(before[record.nodeid])
            for key, check in _measured(record).items():
                if was := earlier.get(key):
                    values, limits = (was.value or 0.0, check.value or 0.0), (was.limit or 0.0, check.limit or 0.0)
                    found.setdefault(Time((), check.name, *values, limits, record.measured.play), []).extend(record.ids)
    return [replace(one, ids=tuple(dict.fromkeys(ids))) for one, ids in found.items()]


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
