"""Analyses an episode, which is one run of a schedule: which faults it combined, and whether clients were served.

Clients must be served while the faults spare a majority of the brokers and one balancer. ``list_periods`` divides that
time at every injection and heal, and ``check_availability`` compares the clients' waits in it with their limits.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, pairwise
from typing import NamedTuple

from pytest_rmqha.base.clock import TOLERANCE
from pytest_rmqha.base.waiting import Budget
from pytest_rmqha.campaign.schedule import FAULTS, Layer, Repertoire, Step
from pytest_rmqha.checkers.availability.availability import gaps_under_load
from pytest_rmqha.checkers.availability.timers import excuse_slow_return
from pytest_rmqha.model.budgets import Budgets
from pytest_rmqha.model.findings.verdict import Outcome, Verdict
from pytest_rmqha.workload.history import History, TrafficGap, TrafficKind


class _Traffic(NamedTuple):
    """The traffic that a metric of availability measures, and what a client waits for when it stalls."""

    kind: TrafficKind
    awaited: str


SERVED = "clients_are_served_by_a_majority"
METRICS = {
    "publishing": _Traffic(TrafficKind.PUBLISH, awaited="confirm"),
    "delivery": _Traffic(TrafficKind.DELIVER, awaited="delivery"),
}
RECOVERY = 10.0
"""Seconds after a heal in which a further fault counts as combined with it. A killed broker rejoins in this time."""


@dataclass(frozen=True)
class Injection:
    """A confirmed fault, from the start of its injection to the end of its heal, in monotonic seconds.

    It ``is_masked`` if other faults had impaired all its links already. It then counts as neither a fault nor part of a
    pair.
    """

    step: Step
    began: float
    healed: float
    is_masked: bool = False


@dataclass(frozen=True)
class Period:
    """A time without injections and heals. ``steps`` are those that have begun before it."""

    start: float
    end: float
    steps: tuple[Step, ...]


def list_pairs(injections: Sequence[Injection]) -> set[tuple[str, str]]:
    """Return the pairs of faults of which one began during the other or its recovery, each ordered as in ``FAULTS``."""
    effective = [injection for injection in injections if not injection.is_masked]
    effective.sort(key=lambda injection: injection.began)

    pairs = set()
    for earlier, later in combinations(effective, 2):
        if later.began < earlier.healed + RECOVERY:
            first, second = sorted((earlier.step.fault, later.step.fault), key=list(FAULTS).index)
            pairs.add((first, second))
    return pairs


def leaves_service(steps: Sequence[Step], repertoire: Repertoire) -> bool:
    """Return whether these steps spare a majority of the brokers and, if there are balancers, one of them.

    A cut between two brokers counts against both, because ``pause_minority`` pauses both.
    """
    if any(step.type.blocks_all for step in steps):
        return False

    disabled = _collect_targets([step for step in steps if step.type.is_disabling])
    has_entry_point = not repertoire.balancers or not disabled.issuperset(repertoire.balancers)
    spared_brokers = set(repertoire.brokers) - disabled
    return has_entry_point and 2 * len(spared_brokers) > len(repertoire.brokers)


def _collect_targets(steps: Sequence[Step]) -> set[str]:
    roles: set[str] = set()
    for step in steps:
        roles.update(step.targets)
    return roles


def list_periods(
    injections: Sequence[Injection], end: float, repertoire: Repertoire, rejoin: float = math.inf
) -> Iterator[Period]:
    """Yield the periods up to ``end``, or until the faults first leave no majority or no entry point.

    A member counts as absent for ``rejoin`` seconds after its heal, because the stack may take that long to bring it
    back.
    """
    changes = {end}
    for injection in injections:
        changes.update((injection.began, injection.healed))

    for start, stop in pairwise(sorted(changes)):
        begun = [injection for injection in injections if injection.began <= start]
        in_effect = [injection.step for injection in begun if start < injection.healed + rejoin]
        if not leaves_service(in_effect, repertoire):
            return
        yield Period(start, stop, tuple(injection.step for injection in begun))


def get_limit(steps: Sequence[Step], budgets: Budgets, metric: str) -> Budget:
    """Return the most lenient limit of the steps on balancers, plus that of the steps on brokers.

    They add up because a failover moves clients to a broker that may have failed too.
    """
    balancer_limits = []
    broker_limits = []
    for step in steps:
        limit = max(budgets.of(situation, metric).stated for situation in step.type.situations)
        if step.type.hits == Layer.BALANCER:
            balancer_limits.append(limit)
        else:
            broker_limits.append(limit)
    return Budget(max(balancer_limits, default=0) + max(broker_limits, default=0), metric)


def get_total_limit(steps: Sequence[Step], budgets: Budgets, metric: str) -> Budget:
    """Return the limit of an outage that continues through injections and heals.

    A member that returns or fails again can interrupt a recovery, so each adds its own limit. It does so only once:
    however often it fails, the others must take over.
    """
    member_limits = []
    for role in _collect_targets(steps):
        own_steps = [step for step in steps if role in step.targets]
        member_limits.append(get_limit(own_steps, budgets, metric).stated)
    return Budget(get_limit(steps, budgets, metric).stated + sum(member_limits), metric)


@dataclass(frozen=True)
class _PeriodWait:
    """The longest wait of a client within a period, and the limit that applies to it."""

    seconds: float
    limit: Budget
    period: Period

    @property
    def is_too_long(self) -> bool:
        return self.seconds > self.limit.seconds


def check_availability(history: History, periods: Sequence[Period], budgets: Budgets, metric: str) -> Verdict | None:
    """Check that no client waits longer than the limit of ``metric`` within a period, or the total limit across them.

    Return None if the periods were shorter than these limits, because the check could then not have failed. A pass
    requires that the workload ran throughout the periods.
    """
    traffic = METRICS[metric]
    waits = _measure_waits(gaps_under_load(history, traffic.kind), periods, budgets, metric)
    if not waits:
        return None

    name = f"{SERVED}({metric})"
    # The limits differ, so a wait that exceeds its own is worse than a longer one that does not.
    worst = max(waits, key=lambda wait: (wait.is_too_long, wait.seconds))
    if not _workload_covers(history, periods) and not worst.is_too_long:
        return Verdict(Outcome.UNDECIDED, name, _describe_missed_faults(history, first_fault=periods[0].start))

    faults = ", ".join(dict.fromkeys(_describe_fault(step) for step in worst.period.steps))
    reason = (
        f"the longest wait for a {traffic.awaited} with a majority and an entry point was {worst.seconds:.1f} s "
        f"(limit {worst.limit}), after {faults}"
    )
    outcome = Outcome.BROKEN if worst.is_too_long else Outcome.HELD
    verdict = Verdict(
        outcome, name, reason, measured=round(worst.seconds, 3), budget=worst.limit.seconds, measure=metric, unit="s"
    )
    return excuse_slow_return(verdict, history)


def _workload_covers(history: History, periods: Sequence[Period]) -> bool:
    workload_start, workload_end = history.window
    started_late = workload_start - periods[0].start > TOLERANCE
    ended_early = workload_end < periods[-1].end - TOLERANCE
    return not started_late and not ended_early


def _describe_missed_faults(history: History, first_fault: float) -> str:
    workload_start, workload_end = history.window
    start = workload_start - first_fault
    end = workload_end - first_fault
    return (
        f"not measured: the workload ran from {start:+.1f} s to {end:+.1f} s after the first fault, and missed faults"
    )


def _measure_waits(
    gaps: Sequence[TrafficGap], periods: Sequence[Period], budgets: Budgets, metric: str
) -> list[_PeriodWait]:
    """Return the longest wait in each window that is long enough for a wait to exceed its limit.

    Each period gives two windows: the period itself, and the time from the first fault to the period's end. The second
    catches an outage that continues through many short periods.
    """
    windows = [(period, get_limit(period.steps, budgets, metric)) for period in periods]
    for period in periods:
        since_first_fault = replace(period, start=periods[0].start)
        windows.append((since_first_fault, get_total_limit(period.steps, budgets, metric)))

    waits = []
    for period, limit in windows:
        if period.end - period.start > limit.seconds:
            overlaps = [min(gap.end, period.end) - max(gap.start, period.start) for gap in gaps]
            waits.append(_PeriodWait(max([0.0, *overlaps]), limit, period))
    return waits


def _describe_fault(step: Step) -> str:
    targets = " and ".join(step.targets)
    return f"{step.fault} of {targets}"
