"""Finds the ceilings that a listed defect implies for the times that its timers explain.

Such a time often lies so near its limit that chance decides whether its check passes, fails or is undecided. The
defect's entry therefore applies in every scenario in which those timers run, unless the list has an entry for that
time. The ceiling comes from the list, and never from the files under test.

A failure for which the run blames no rule gets two thirds of the ceiling. If an entry states no ceiling, it follows
from ``at_most``, and what the entry lacks is read from the deployed files.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.findings.known_failures import (
    BALANCER,
    BROKER,
    NO_EXTENT,
    WAITS,
    Baseline,
    Extent,
    FailureKey,
    KnownFailure,
)
from pytest_rmqha.results.known.entries import ComparedFailure, Standing, find_cause
from pytest_rmqha.results.model import FAILED, Check
from pytest_rmqha.scenarios.catalogue import CATALOGUE, Trait

MARGIN = 1.5
"""A ceiling is a time multiplied by this, plus the stack's longest timer."""
ASSUMED_TIMER = 5.0
"""The longest timer, in seconds, if the list states no ceiling and the deployed files are not at hand."""
ASSUMED_REACTION = 15.0
"""The seconds until a health check reacts, if neither an entry nor the deployed files state them."""


@dataclass(frozen=True)
class _Timer:
    trait: Trait
    """The trait of the scenarios in which it runs."""
    checks: tuple[str, ...]
    """The checks that time its reaction, or a wait for it, beside the waits of the load's clients."""
    factor: int = 1


_TIMERS_BY_VALUE: Mapping[str, _Timer] = {
    "seconds to notice a dead broker": _Timer(
        Trait.DEAD_BROKER, ("a_killed_broker_is_marked_down", "default_publisher_resumes_in_time")
    ),
    "seconds to notice a frozen broker": _Timer(Trait.FROZEN_BROKER, ("a_frozen_broker_is_marked_down",)),
    "seconds to notice a failed HAProxy": _Timer(Trait.FAILED_HAPROXY, ("the_vip_is_taken_over",)),
    "advert_int": _Timer(Trait.DEAD_BALANCER, ("the_vip_is_taken_over",), factor=4),
}


@dataclass(frozen=True)
class _Ceiling:
    timer: _Timer
    part: str
    """The port, VIP or role that has the defect."""
    entry: KnownFailure
    seconds: float


def compute_ceiling(seconds: float, longest_timer: float) -> int:
    return math.ceil(MARGIN * seconds + longest_timer)


def imply_ceiling(defect: Extent, longest_timer: float) -> int | None:
    """Return the ceiling of the waits that a defective value explains, or None if it is not a timer."""
    timer = _TIMERS_BY_VALUE.get(defect.value)
    if timer is None or defect.at_most is None:
        return None
    return compute_ceiling(timer.factor * defect.at_most, longest_timer)


class KnownTimers:
    """The timers of those ``defects`` that an entry covers."""

    def __init__(self, baseline: Baseline, defects: Sequence[ComparedFailure]) -> None:
        self._ceilings = list(_list_ceilings(baseline, defects))
        self._untested_parts = baseline.untested_parts
        self._has_shared_host = _has_shared_host(baseline)

    def find_entries(self, key: FailureKey, check: Check | None = None) -> list[KnownFailure]:
        """Return an entry with a ceiling for each defect whose timers explain the result of this check.

        A failure that blames no rule gets no margin, and one that blames only other rules gets no entry.
        """
        blamed = {find_cause(location.rule) for location in check.locations if location.rule} if check else set()
        is_unexplained = check is not None and check.outcome == FAILED and not blamed
        entries = []
        for ceiling in self._ceilings:
            if self._applies(ceiling, key) and (not blamed or ceiling.entry.cause in blamed):
                seconds = math.ceil(ceiling.seconds / MARGIN) if is_unexplained else ceiling.seconds
                entries.append(replace(ceiling.entry, extent=Extent(at_most=seconds)))
        return entries

    def _applies(self, ceiling: _Ceiling, key: FailureKey) -> bool:
        traits = set(CATALOGUE[key.scenario].traits) if key.scenario in CATALOGUE else set()
        if Trait.DEAD_BALANCER in traits and self._has_shared_host:
            traits.add(Trait.DEAD_BROKER)
        is_tested = ceiling.part not in self._untested_parts or key.subject.startswith(f"{ceiling.part} ")
        return is_tested and ceiling.timer.trait in traits and key.check in (WAITS, *ceiling.timer.checks)


def _list_ceilings(baseline: Baseline, defects: Sequence[ComparedFailure]) -> Iterator[_Ceiling]:
    longest_timer = ASSUMED_TIMER if baseline.deployed_timer is None else baseline.deployed_timer
    for defect in defects:
        timer = _TIMERS_BY_VALUE.get(defect.extent.value)
        entry = defect.entry
        if timer is None or entry is None or defect.standing is not Standing.KNOWN:
            continue
        part = (defect.listed_as or defect.key).subject
        accepted = entry.extent if entry.cause else _find_deployed_value(baseline, part, defect.extent.value)
        seconds = entry.ceiling or imply_ceiling(accepted, longest_timer)
        yield _Ceiling(
            timer=timer,
            part=part,
            entry=replace(entry, cause=defect.causes[0]),
            seconds=seconds or compute_ceiling(ASSUMED_REACTION, longest_timer),
        )


def _find_deployed_value(baseline: Baseline, part: str, value: str) -> Extent:
    extents = [defect.extent for defect in baseline.deployed_defects if defect.subject == part]
    return next((extent for extent in extents if extent.value == value), NO_EXTENT)


def _has_shared_host(baseline: Baseline) -> bool:
    """Return whether a broker dies with a balancer's host."""
    names: dict[str, set[str]] = {BROKER: set(), BALANCER: set()}
    for member in baseline.members:
        names[member.role].update(member.names)
    return not names[BROKER].isdisjoint(names[BALANCER])
