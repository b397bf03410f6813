"""When a difference between two measured times is more than chance: one rule for all of them, and its sentence.

A pair of runs can't tell how much a machine wavers. So a difference has to be large by itself, large for its limit, and of
consequence: that a tenth of a limit has become a fifth troubles nobody.

The times that two runs have measured against a limit, test by test, and the phases of the outages behind them.

Only what both runs have is compared. Lower bounds are left out: how long an idle client lived depends on the run's length.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from pytest_rmqha.catalogue import PROMISE
from pytest_rmqha.results.legacy import AT_LEAST, STALLS, Check, check_of
from pytest_rmqha.results.metrics.outages import Stood
from pytest_rmqha.runs.manifest import Manifest, records_of
from pytest_rmqha.runs.records import ScenarioRecord

MOVED = 1.0
"""Seconds. Brokers and balancers are looked at once a second."""
SHARE, NEAR = 0.2, 0.5
"""Of the limit."""

RULE = (
    f"a time counts as changed when it moved by more than {MOVED:g} s and by more than {SHARE:.0%} of its limit, "
    f"and one of the runs used at least {NEAR:.0%} of that limit"
)


def is_change(before: float, now: float, limit: float) -> bool:
    """``limit``: the smaller one where the runs had different ones."""
    return abs(now - before) > max(MOVED, SHARE * limit) and max(before, now) >= NEAR * limit


Outages = Mapping[str, Sequence[Stood]]


@dataclass(frozen=True)
class PhaseChange:
    """A part of the outage after one fault, in seconds. ``fault`` as the later run calls it: each may strike another broker."""

    fault: str
    label: str
    before: float
    now: float


@dataclass(frozen=True)
class Time:
    """``name``: the checker's. ``ids``: all whose tests have judged these very values. ``limits``: of both runs."""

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
    """Each pair once, in the order of the run: several tests judge what one play has seen."""
    before = {record.nodeid: record for record in records_of(first) if record.kind == PROMISE}
    found: dict[Time, list[str]] = {}
    for record in records_of(other):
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
            values, limits = (was.measured or 0.0, check.measured or 0.0), (was.budget or 0.0, check.budget or 0.0)
            yield Time((), check.name, *values, limits, other.measured.play)


def _measured(record: ScenarioRecord) -> dict[tuple[str, int], Check]:
    """(checker, which of its lines) -> the line, where it is a time with an upper limit."""
    found: dict[tuple[str, int], Check] = {}
    for check in map(check_of, record.verdicts):
        if check.unit == "s" and check.measured is not None and check.budget and check.name not in AT_LEAST:
            found[check.name, sum(name == check.name for name, _ in found)] = check
    return found


def phases(time: Time, first: Outages, other: Outages) -> list[PhaseChange]:
    """What clients waited for, where that moved by more than a second; nothing for a time that is none of theirs."""
    if time.name not in STALLS:
        return []
    pairs = zip(first.get(time.play, ()), other.get(time.play, ()), strict=False)  # one may have ended in between
    changes = [
        PhaseChange(now.fault, label, _seconds(was, label), _seconds(now, label))
        for was, now in pairs
        for label in dict.fromkeys(label for label, _ in (*now.phases, *was.phases))
    ]
    return [one for one in changes if abs(one.now - one.before) > MOVED]


def _seconds(stood: Stood, label: str) -> float:
    return sum(seconds for name, seconds in stood.phases if name == label)
