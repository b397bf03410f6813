"""Finds the times that the timers of a known defect explain.

Such a time often lies so near its limit that chance decides whether its check passes, fails or is undecided. The
defect's entry therefore covers it in every scenario in which those timers run, whether or not a draft has listed it.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from pytest_rmqha.model.known_failures import BALANCER, BROKER, WAITS, Baseline, Extent, KnownFailure
from pytest_rmqha.results.known.entries import ComparedFailure, Standing
from pytest_rmqha.scenarios.catalogue import CATALOGUE, Trait

MARGIN = 1.5
"""A ceiling is a time multiplied by this, plus the stack's longest timer."""


@dataclass(frozen=True)
class _Timer:
    trait: Trait
    """The trait of the scenarios in which it runs."""
    check: str
    """The check that times the reaction itself. The clients' waits follow from it."""
    factor: int = 1


_TIMERS_BY_VALUE: Mapping[str, _Timer] = {
    "seconds to notice a dead broker": _Timer(Trait.DEAD_BROKER, "a_killed_broker_is_marked_down"),
    "seconds to notice a frozen broker": _Timer(Trait.FROZEN_BROKER, "a_frozen_broker_is_marked_down"),
    "seconds to notice a failed HAProxy": _Timer(Trait.FAILED_HAPROXY, "the_vip_is_taken_over"),
    "advert_int": _Timer(Trait.DEAD_BALANCER, "the_vip_is_taken_over", factor=4),
}


def compute_ceiling(seconds: float, baseline: Baseline) -> int:
    return math.ceil(MARGIN * seconds + baseline.longest_timer)


class KnownTimers:
    """The timers of those ``defects`` that an entry covers."""

    def __init__(self, baseline: Baseline, defects: Sequence[ComparedFailure]) -> None:
        self._ceilings: list[tuple[_Timer, KnownFailure]] = []
        for defect in defects:
            timer = _TIMERS_BY_VALUE.get(defect.extent.value)
            if timer and defect.standing is Standing.KNOWN and defect.entry and defect.extent.at_most is not None:
                ceiling = compute_ceiling(timer.factor * defect.extent.at_most, baseline)
                entry = replace(defect.entry, cause=defect.causes[0], extent=Extent(at_most=ceiling))
                self._ceilings.append((timer, entry))
        self._has_shared_host = _has_shared_host(baseline)

    def find_ceilings(self, scenarios: Collection[str], check: str) -> list[KnownFailure]:
        """Return an entry with a ceiling for each defect whose timers run in this check of these scenarios."""
        traits = {trait for name in scenarios if name in CATALOGUE for trait in CATALOGUE[name].traits}
        if Trait.DEAD_BALANCER in traits and self._has_shared_host:
            traits.add(Trait.DEAD_BROKER)
        return [entry for timer, entry in self._ceilings if timer.trait in traits and check in (WAITS, timer.check)]


def _has_shared_host(baseline: Baseline) -> bool:
    """Return whether a broker dies with a balancer's host."""
    names: dict[str, set[str]] = {BROKER: set(), BALANCER: set()}
    for member in baseline.members:
        names[member.role].update(member.names)
    return not names[BROKER].isdisjoint(names[BALANCER])
